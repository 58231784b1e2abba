import { Module, type OnModuleInit } from '@nestjs/common';
import { HttpServerModule } from '../../http/http-server.module.js';
import { RequestHooksService } from '../../http/request-hooks.service.js';
import { LoggingModule } from '../../logging/logging.module.js';
import { MetricsModule } from '../metrics/metrics.module.js';
import { SessionAddressService } from '../sessions/session-address.service.js';
import { SessionsModule } from '../sessions/sessions.module.js';
import { TracingModule } from '../tracing/tracing.module.js';
import { RequestRecorderService } from './request-recorder.service.js';

/**
 * Adds the steps that come before the guard: every request is counted and logged, and one for a session gets
 * its key and namespace. Neither step may depend on a request-scoped provider: Nest would then not call
 * `onModuleInit`.
 */
@Module({
  imports: [HttpServerModule, LoggingModule, MetricsModule, SessionsModule, TracingModule],
  providers: [RequestRecorderService],
})
export class RequestsModule implements OnModuleInit {
  constructor(
    private readonly hooks: RequestHooksService,
    private readonly recorder: RequestRecorderService,
    private readonly sessionAddresses: SessionAddressService,
  ) {}

  onModuleInit(): void {
    this.hooks.use({
      begin: (exchange) => this.recorder.begin(exchange),
      findSession: (request, baseUri) => this.sessionAddresses.parse(request, baseUri),
    });
  }
}
