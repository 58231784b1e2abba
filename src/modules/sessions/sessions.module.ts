import { Module } from '@nestjs/common';
import { Tracer } from '../tracing/tracer.js';
import { NamespacesModule } from '../namespaces/namespaces.module.js';
import { BufferBudget } from './buffer-budget.js';
import { RequestBodies } from './request-bodies.js';
import { SessionRequests } from './session-requests.js';
import { SessionsController } from './sessions.controller.js';

@Module({
  imports: [NamespacesModule],
  providers: [BufferBudget, RequestBodies, SessionsController, SessionRequests, Tracer],
})
export class SessionsModule {}
