import { Module } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { SettingsModule } from '../config/settings.module.js';
import { LoggingModule } from '../logging/logging.module.js';
import { ConnectionsService } from './server/connections/connections.service.js';
import { httpMetrics } from './http.metrics.js';
import { ProblemFilter } from './problems/problem.filter.js';
import { BaseUrisService } from './routes/base-uris.service.js';
import { RoutePortsService } from './routes/route-ports.service.js';
import { ServersService } from './servers.service.js';

/** Provides the HTTP servers, their connections, the rules for paths and ports, and error responses. */
@Module({
  imports: [SettingsModule, LoggingModule],
  providers: [
    BaseUrisService,
    ConnectionsService,
    RoutePortsService,
    ServersService,
    ProblemFilter,
    { provide: APP_FILTER, useExisting: ProblemFilter },
    ...httpMetrics,
  ],
  exports: [BaseUrisService, ConnectionsService, ProblemFilter, RoutePortsService, ServersService],
})
export class HttpServerModule {}
