import { PinoLogger } from 'nestjs-pino';
import { Counter } from 'prom-client';
import { Settings } from '../../../src/config/settings.js';
import type { CassandraService } from '../../../src/modules/storage/cassandra/cassandra.service.js';
import type { CassandraProbeService } from '../../../src/modules/storage/cassandra/cassandra-probe.service.js';
import { CassandraSessionStore } from '../../../src/modules/storage/cassandra/cassandra-session.store.js';
import { PendingDeletesService } from '../../../src/modules/storage/cassandra/pending-deletes.service.js';
import { ReadConfirmationService } from '../../../src/modules/storage/cassandra/read-confirmation.service.js';
import type { SelectedColumns, StatementRequest } from '../../../src/modules/storage/cassandra/statements.js';
import { RequestContextService } from '../../../src/modules/storage/request-context.service.js';
import { rowId } from '../../../src/modules/storage/session.store.js';
import { TimestampsService } from '../../../src/modules/storage/timestamps.service.js';
import { TABLES } from '../storage/stored-sessions.js';
import { StoreClient } from '../storage/store-client.js';
import { stub } from '../stub.js';
import { NO_LIMIT } from './cassandra-module.js';

const TTL_SECONDS = 86_400;

/**
 * Keeps the write with the latest timestamp for each row, as Cassandra does. Of two with the same one, the
 * delete wins, or else the longer TTL. Rows never expire.
 */
export class SimulatedCassandra {
  readonly defaultTable = TABLES[0];
  readonly lastLocalStatement = { sentAt: 0, durationMs: 0 };
  readonly failover = { confirmsReads: false };
  /** By `rowId`. */
  readonly rows = new Map<string, { value: Buffer | undefined; timestamp: number; ttlSeconds?: number }>();
  /** Called before a request is executed, and again before it is answered. May delay it, or reject. */
  beforeEach: (request: StatementRequest) => Promise<void> | void = () => undefined;

  async run(request: StatementRequest): Promise<SelectedColumns | undefined> {
    const { statement, values: [value, ttlSeconds] = [], timestamp = 0 } = request;
    const id = rowId(request.row);
    await this.beforeEach(request);
    const row = this.rows.get(id);
    if (!statement.startsWith('get')) {
      const winsTie = !value || (ttlSeconds ?? 0) > (row?.ttlSeconds ?? Infinity);
      const isLater = !row || timestamp > row.timestamp || (timestamp === row.timestamp && winsTie);
      if (isLater) this.rows.set(id, { value, timestamp, ttlSeconds });
    }
    await this.beforeEach(request);
    return (
      row?.value && { value: row.value, ttlSeconds: row.ttlSeconds ?? TTL_SECONDS, writtenAt: row.timestamp }
    );
  }

  /** Each process of the service has a store of its own. */
  openStore(): StoreClient {
    const service = stub<CassandraService>(this);
    const logger = new PinoLogger({ pinoHttp: { level: 'silent' } });
    const events = new Counter({ name: 'events', help: 'events', labelNames: ['event'], registers: [] });
    const outcomes = new Counter({ name: 'reads', help: 'reads', labelNames: ['outcome'], registers: [] });
    const timestamps = new TimestampsService();
    const contexts = new RequestContextService(new Settings(), timestamps);
    const pendingDeletes = new PendingDeletesService(
      service,
      timestamps,
      contexts,
      NO_LIMIT,
      new Settings(),
      events,
      logger,
    );
    const confirmation = new ReadConfirmationService(service, outcomes);
    const store = new CassandraSessionStore(
      service,
      confirmation,
      pendingDeletes,
      timestamps,
      stub<CassandraProbeService>({}),
    );
    return new StoreClient(store, contexts);
  }
}
