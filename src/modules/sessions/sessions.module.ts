import { Module } from '@nestjs/common';
import { NamespacesModule } from '../namespaces/namespaces.module.js';
import { TracingModule } from '../tracing/tracing.module.js';
import { BufferBudget } from './buffer-budget.js';
import { RequestBodies } from './request-bodies.js';
import { SessionRequests } from './session-requests.js';
import { SessionsController } from './sessions.controller.js';

@Module({
  imports: [NamespacesModule, TracingModule],
  providers: [BufferBudget, RequestBodies, SessionsController, SessionRequests],
})
export class SessionsModule {}
