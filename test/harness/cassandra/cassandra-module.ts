import type { Provider } from '@nestjs/common';
import { Test, type TestingModuleBuilder } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { register } from 'prom-client';
import { ReloadModule } from '../../../src/config/reload/reload.module.js';
import { Settings } from '../../../src/config/settings.js';
import { cassandraProviders } from '../../../src/modules/storage/cassandra/cassandra.providers.js';
import { LoadSheddingService } from '../../../src/modules/storage/load-shedding/load-shedding.service.js';
import { RequestContextService } from '../../../src/modules/storage/request-context.service.js';
import { TimestampsService } from '../../../src/modules/storage/timestamps.service.js';
import { stub } from '../stub.js';

/** A concurrency limit that always has room. */
export const NO_LIMIT = stub<LoadSheddingService>({
  hasFreeSlot: true,
  runDelete: (_deadline, execute) => execute({ hasWaited: false }),
  runRepeat: (_scope, execute) => execute(),
});

export interface LoggedLine {
  level: string;
  msg: string;
}

/** Returns the providers of the Cassandra store, with new metrics and a logger that appends to `lines`. */
export function cassandraModule(settings = new Settings(), lines: LoggedLine[] = []): TestingModuleBuilder {
  register.clear();
  const log = (level: string) => (fields: { msg: string }) => void lines.push({ level, ...fields });
  const logger = { debug: log('debug'), info: log('info'), warn: log('warn'), error: log('error') };
  const providers: Provider[] = [
    ...cassandraProviders,
    RequestContextService,
    TimestampsService,
    { provide: LoadSheddingService, useValue: NO_LIMIT },
    { provide: Settings, useValue: settings },
    { provide: PinoLogger, useValue: { ...logger, logger, runInContext: (run: () => unknown) => run() } },
  ];
  return Test.createTestingModule({ imports: [ReloadModule], providers });
}
