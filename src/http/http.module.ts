import { Module } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { ConfigModule } from '../config/config.module.js';
import { LoggingModule } from '../logging/logging.module.js';
import { HttpConnections } from './connections.js';
import { HttpHooks } from './http-hooks.js';
import { httpMetrics } from './http.metrics.js';
import { ProblemFilter } from './problem.filter.js';
import { BaseUri } from './request-target.js';
import { HttpServers } from './servers.js';

/** The servers and their connections, the rules of HTTP, and error responses. */
@Module({
  imports: [ConfigModule, LoggingModule],
  providers: [
    BaseUri,
    HttpConnections,
    HttpHooks,
    HttpServers,
    { provide: APP_FILTER, useClass: ProblemFilter },
    ...httpMetrics,
  ],
  exports: [BaseUri, HttpConnections, HttpHooks, HttpServers],
})
export class HttpModule {}
