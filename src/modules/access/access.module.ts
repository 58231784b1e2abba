import { Module } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { makeCounterProvider } from '@willsoto/nestjs-prometheus';
import { reloadRefusedMetric } from '../../config/reload.metrics.js';
import { HttpServerModule } from '../../http/http-server.module.js';
import { AccessGuard } from './access.guard.js';
import { AuthorizationReloadService } from './authorization-reload.service.js';

/** Guards all routes of the application. */
@Module({
  imports: [HttpServerModule],
  providers: [
    AccessGuard,
    AuthorizationReloadService,
    { provide: APP_GUARD, useExisting: AccessGuard },
    reloadRefusedMetric,
    makeCounterProvider({
      name: 'kask_access_refused_total',
      help: 'Requests refused because the client is unknown or lacks the permission',
      labelNames: ['problem'],
    }),
  ],
})
export class AccessModule {}
