import { type DynamicModule, Module } from '@nestjs/common';
import type { Settings } from '../../config/settings.js';
import { HttpModule } from '../../http/http.module.js';
import { MetricsModule } from '../metrics/metrics.module.js';
import { NamespacesModule } from '../namespaces/namespaces.module.js';
import { TracingModule } from '../tracing/tracing.module.js';
import { BufferBudget } from './buffer-budget.js';
import { RequestBodies } from './request-bodies.js';
import { RequestRecorder } from './request-recorder.js';
import { SessionHooks } from './session-hooks.js';
import { SessionsController } from './sessions.controller.js';
import { SessionsService } from './sessions.service.js';

@Module({
  imports: [HttpModule, MetricsModule, TracingModule],
  controllers: [SessionsController],
  providers: [SessionsService, SessionHooks, RequestRecorder, RequestBodies, BufferBudget],
})
export class SessionsModule {
  /** @param storage the result of `StorageModule.register` */
  static register(settings: Settings, storage: Promise<DynamicModule>): DynamicModule {
    return { module: SessionsModule, imports: [NamespacesModule.register(settings, storage)] };
  }
}
