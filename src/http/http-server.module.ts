import { Module } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { SettingsModule } from '../config/settings.module.js';
import { LoggingModule } from '../logging/logging.module.js';
import { HttpConnections } from './connections/connections.service.js';
import { HttpHooks } from './http-hooks.service.js';
import { httpMetrics } from './http.metrics.js';
import { ProblemFilter } from './problems/problem.filter.js';
import { BaseUris } from './base-uris.service.js';
import { HttpServers } from './servers.service.js';

/** The servers and their connections, the rules of HTTP, and error responses. */
@Module({
  imports: [SettingsModule, LoggingModule],
  providers: [
    BaseUris,
    HttpConnections,
    HttpHooks,
    HttpServers,
    ProblemFilter,
    { provide: APP_FILTER, useExisting: ProblemFilter },
    ...httpMetrics,
  ],
  exports: [BaseUris, HttpConnections, HttpHooks, HttpServers],
})
export class HttpServerModule {}
