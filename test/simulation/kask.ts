import 'reflect-metadata';
import type { PinoLogger } from 'nestjs-pino';
import { Settings } from '../../src/config/settings.js';
import { StorageHealthIndicator } from '../../src/modules/health/storage.health.js';
import { CassandraProbeService } from '../../src/modules/storage/cassandra/cassandra-probe.service.js';
import { CassandraSessionStore } from '../../src/modules/storage/cassandra/cassandra-session.store.js';
import { CassandraService } from '../../src/modules/storage/cassandra/cassandra.service.js';
import type { ClusterClockService } from '../../src/modules/storage/cassandra/cluster-clock.service.js';
import type { ClusterClient } from '../../src/modules/storage/cassandra/connection/cluster-client.js';
import { ClusterConnectionService } from '../../src/modules/storage/cassandra/connection/cluster-connection.service.js';
import { PendingDeletesService } from '../../src/modules/storage/cassandra/pending-deletes.service.js';
import { ReadConfirmationService } from '../../src/modules/storage/cassandra/read-confirmation.service.js';
import { TimestampsService } from '../../src/modules/storage/cassandra/timestamps.service.js';
import { ConcurrencyLimitService } from '../../src/modules/storage/concurrency-limit.service.js';
import { LimitedSessionStore } from '../../src/modules/storage/limited-session.store.js';
import type { Row } from '../../src/modules/storage/session.store.js';
import { Driver } from './driver.js';
import type { Service, ServiceOptions } from './service.js';

const DAY = { ttlSeconds: 86_400 };
const ignore = (): void => undefined;
/** Fits every counter, gauge and histogram. */
const METRIC = { inc: ignore, set: ignore, observe: ignore, zero: ignore } as never;
const RIGHT_CLOCK = { readOffset: () => Promise.resolve(0) } as ClusterClockService;

/** A process of Kask with its real storage classes and readiness. Only the driver, the log and the metrics are replaced. */
export class Kask implements Service {
  readonly closesKeys = true;
  protected readonly cassandra: CassandraService;
  protected readonly pendingDeletes: PendingDeletesService;
  private readonly store: LimitedSessionStore;
  private readonly health: StorageHealthIndicator;

  constructor(options: ServiceOptions, metric: (name: string) => never = () => METRIC) {
    const settings = new Settings();
    settings.cassandra.local_dc = options.endpoint.datacenter;
    const logger = loggerFor(options.log);
    const driver = new Driver(options);
    const connection = connectionWith(driver, settings, logger);
    const timestamps = new TimestampsService();
    const cassandra = new CassandraService(
      connection,
      settings,
      logger,
      METRIC,
      METRIC,
      metric('kask_cassandra_deprioritizations_total'),
    );
    this.cassandra = cassandra;
    this.pendingDeletes = new PendingDeletesService(
      cassandra,
      timestamps,
      settings,
      metric('kask_pending_deletes_total'),
      logger,
    );
    const store = new CassandraSessionStore(
      cassandra,
      new ReadConfirmationService(cassandra, metric('kask_cassandra_second_reads_total')),
      this.pendingDeletes,
      timestamps,
      new CassandraProbeService(cassandra, RIGHT_CLOCK, settings),
    );
    this.store = new LimitedSessionStore(
      store,
      new ConcurrencyLimitService(settings),
      metric('kask_storage_operations_total'),
      METRIC,
    );
    this.health = new StorageHealthIndicator(
      this.store,
      metric('kask_storage_up'),
      logger,
      undefined as never,
    );
    void connection.onModuleInit().then(() => this.health.onApplicationBootstrap());
  }

  get isReady(): boolean {
    return this.health.state.up;
  }

  async get(key: string): Promise<Buffer | undefined> {
    return (await this.store.get(this.row(key)))?.value;
  }

  async renew(key: string): Promise<Buffer | undefined> {
    return (await this.store.renew(this.row(key), DAY))?.value;
  }

  set(key: string, value: Buffer): Promise<void> {
    return this.store.set(this.row(key), value, DAY);
  }

  async delete(key: string, isFinal: boolean): Promise<boolean> {
    return (await this.store.delete(this.row(key), { isFinal })) === 'ok';
  }

  shutDown(): Promise<void> {
    return this.pendingDeletes.onApplicationShutdown();
  }

  abnormality(): string | undefined {
    if (!this.isReady) return 'is not ready';
    const { state } = this.cassandra.failover;
    if (state !== 'local') return `has the state ${state}`;
    if (this.cassandra.counts().deprioritized > 0) return 'has a deprioritized node';
    return this.pendingDeletes.count > 0 ? 'has pending deletes' : undefined;
  }

  private row(key: string): Row {
    return { table: this.cassandra.defaultTable, key };
  }
}

/** The addresses of the nodes never change, so the first client is never replaced. */
function connectionWith(driver: Driver, settings: Settings, logger: PinoLogger): ClusterConnectionService {
  return new (class extends ClusterConnectionService {
    protected override openClient(): Promise<ClusterClient> {
      if (this.client || driver.members().length === 0) return Promise.reject(new Error('no node answers'));
      return Promise.resolve(driver as unknown as ClusterClient);
    }
  })(settings, logger);
}

function loggerFor(log: ServiceOptions['log']): PinoLogger {
  const write = ({ msg, node, datacenter, reason }: Record<string, string | undefined>): void => {
    const subject = node ?? datacenter;
    log(`${msg}${subject ? ` [${subject}]` : ''}${reason ? ` (${reason.split(/: \w+-\d/)[0]})` : ''}`);
  };
  const logger = { debug: ignore, info: write, warn: write, error: write };
  return { ...logger, logger, runInContext: (run: () => unknown) => run() } as unknown as PinoLogger;
}
