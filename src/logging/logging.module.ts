import { type DynamicModule, Module } from '@nestjs/common';
import { makeCounterProvider } from '@willsoto/nestjs-prometheus';
import { LoggerModule } from 'nestjs-pino';
import type { Logger } from 'pino';

export interface Log {
  readonly logger: Logger;
  /** Number of lost lines, by output. */
  readonly dropped?: Record<string, number>;
}

/** Provides PinoLogger to all modules. */
@Module({})
export class LoggingModule {
  static forRoot(log: Log): DynamicModule {
    const droppedLines = makeCounterProvider({
      name: 'kask_log_lines_dropped_total',
      help: 'Lost log lines, by output',
      labelNames: ['output'],
      collect() {
        this.reset();
        for (const [output, lines] of Object.entries(log.dropped ?? {})) this.inc({ output }, lines);
      },
    });
    return {
      module: LoggingModule,
      // pino-http would log URLs, which contain session keys.
      imports: [LoggerModule.forRoot({ pinoHttp: { logger: log.logger }, forRoutes: [] })],
      providers: [droppedLines],
    };
  }
}
