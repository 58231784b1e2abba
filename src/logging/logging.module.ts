import type { IncomingMessage } from 'node:http';
import { Module } from '@nestjs/common';
import { makeCounterProvider } from '@willsoto/nestjs-prometheus';
import { LoggerModule, type Params } from 'nestjs-pino';
import { type Logger, pino } from 'pino';
import { ReloadModule } from '../config/reload/reload.module.js';
import { APP_OPTIONS, SettingsModule } from '../config/settings.module.js';
import { parseRequestId } from './request-id.js';
import { SessionHashService } from './session-hash.service.js';

export interface Log {
  readonly logger: Logger;
  /** Number of lost lines, by output. */
  readonly dropped?: Record<string, number>;
}

const inject = [{ token: APP_OPTIONS, optional: true }];

function createPinoParams(options?: { log: Log }): Params {
  const logger = options?.log.logger ?? pino({ level: 'error' });
  // The URL of a request to a wrong path contains its session key.
  const serializers = { req: ({ method }: { method: string }) => ({ method }) };
  const customProps = ({ headers }: IncomingMessage) => ({ request_id: parseRequestId(headers) });
  // The middleware of nestjs-pino is off, because it costs CPU time: RequestRecorderService logs requests,
  // and RequestHooksService adds `request_id` to other lines. To turn it on, put `{*all}` in `forRoutes`: on
  // Fastify, the default route of nestjs-pino matches nothing.
  return { pinoHttp: { logger, serializers, customProps }, forRoutes: [] };
}

/** Provides PinoLogger to all modules. Without `AppModule.register`, it prints only errors. */
@Module({
  imports: [
    SettingsModule,
    ReloadModule,
    LoggerModule.forRootAsync({ inject, useFactory: createPinoParams }),
  ],
  providers: [
    SessionHashService,
    makeCounterProvider({
      name: 'kask_log_lines_dropped_total',
      help: 'Lost log lines, by output',
      labelNames: ['output'],
      inject,
      collect(options?: { log: Log }) {
        this.reset();
        for (const [output, lines] of Object.entries(options?.log.dropped ?? {})) this.inc({ output }, lines);
      },
    }),
  ],
  exports: [SessionHashService],
})
export class LoggingModule {}
