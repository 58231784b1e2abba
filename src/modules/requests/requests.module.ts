import { Module } from '@nestjs/common';
import { HttpServerModule } from '../../http/http-server.module.js';
import { LoggingModule } from '../../logging/logging.module.js';
import { MetricsModule } from '../metrics/metrics.module.js';
import { SessionsModule } from '../sessions/sessions.module.js';
import { TracingModule } from '../tracing/tracing.module.js';
import { RequestHooksService } from './request-hooks.service.js';
import { RequestRecorderService } from './request-recorder.service.js';

/** Checks, counts and logs the requests of all routes. */
@Module({
  imports: [HttpServerModule, LoggingModule, MetricsModule, SessionsModule, TracingModule],
  providers: [RequestHooksService, RequestRecorderService],
})
export class RequestsModule {}
