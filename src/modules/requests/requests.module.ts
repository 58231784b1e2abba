import { Module } from '@nestjs/common';
import { HttpServerModule } from '../../http/http-server.module.js';
import { MetricsModule } from '../metrics/metrics.module.js';
import { NamespacesModule } from '../namespaces/namespaces.module.js';
import { TracingModule } from '../tracing/tracing.module.js';
import { RequestRecorderService } from './request-recorder.service.js';

/** Records the requests of all routes, including those of modules that do not import this one. */
@Module({
  imports: [HttpServerModule, MetricsModule, NamespacesModule, TracingModule],
  providers: [RequestRecorderService],
})
export class RequestsModule {}
