import type { Provider } from '@nestjs/common';
import { Test, type TestingModuleBuilder } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { register } from 'prom-client';
import { Settings } from '../../../src/config/settings.js';
import { cassandraMetrics } from '../../../src/modules/storage/cassandra/cassandra.metrics.js';
import { CassandraService } from '../../../src/modules/storage/cassandra/cassandra.service.js';
import { CassandraSessionStore } from '../../../src/modules/storage/cassandra/cassandra-session-store.js';
import { ClusterClock } from '../../../src/modules/storage/cassandra/cluster-clock.js';
import { ConditionalWrites } from '../../../src/modules/storage/cassandra/conditional-writes.js';
import { PendingDeletes } from '../../../src/modules/storage/cassandra/pending-deletes.js';
import { Timestamps } from '../../../src/modules/storage/cassandra/timestamps.js';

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
    CassandraSessionStore,
    PendingDeletes,
    ConditionalWrites,
    ClusterClock,
    Timestamps,
    CassandraService,
    ...cassandraMetrics,
    { provide: Settings, useValue: settings },
    { provide: PinoLogger, useValue: logger },
  ];
  return Test.createTestingModule({ providers });
}
