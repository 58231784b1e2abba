import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { Client, type Host, types } from 'cassandra-driver';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import { defaultTable, tablesOf } from '../../../config/namespaces.js';
import { Settings } from '../../../config/settings.js';
import type { RequestTrace } from '../../tracing/request-trace.js';
import { Metrics } from '../../metrics/metrics.js';
import { StorageError } from '../storage-error.js';
import { storageTimeoutMs } from '../storage-timeout.js';
import { explain } from './cassandra-errors.js';
import { type CassandraCounters, type Clients, registerCassandraMetrics } from './cassandra-metrics.js';
import { cqlClientOptions, driverOptions } from './client-options.js';
import { CqlClient } from './cql/client.js';
import type { Statement } from './cql/statement.js';
import {
  executeTransaction,
  type TransactionRequest,
  type TransactionResult,
} from './lightweight-transaction.js';
import { datacentersOf, LocalDatacenterPolicy, stopRating } from './local-datacenter.js';
import { requireSessionTable } from './session-table.js';
import { StatementTrace } from './statement-trace.js';
import {
  parseTable,
  type SessionRow,
  type StatementRequest,
  statementsFor,
  type TableStatements,
} from './statements.js';

const RECONNECT_MS = 500;
/** After the last connection is lost, requests wait up to this long for a new one. */
const MAX_WAIT_MS = 1_000;
/** Connections that lasted this long are replaced at once when they are lost. */
const STABLE_MS = 2_000;
/** How long the service waits for Cassandra when it starts and when it stops. */
const START_STOP_MS = 1_000;

export interface RunOptions {
  /** A time of `performance.now()`. By default, the statement has the time limit of a request. */
  readonly deadline?: number;
  readonly trace?: RequestTrace;
}

/** The time limit of a request, for all its statements. */
export type Limits = RunOptions & { readonly deadline: number };

/**
 * Connects to Cassandra in the background, so that the service can start before the cluster. The driver reconnects to single
 * nodes by itself. When all nodes were down, both clients are replaced.
 */
@Injectable()
export class CassandraService implements OnModuleInit, OnApplicationShutdown {
  /** The time limit of a request, with all its statements. */
  readonly timeoutMs: number;
  readonly defaultTable: string;
  private readonly settings: CassandraSettings;
  private readonly tables: ReadonlyMap<string, TableStatements>;
  private readonly counters: CassandraCounters;
  private readonly stopped = new AbortController();
  private clients: Clients | undefined;
  /** Without a connection, the current attempt or the next one. */
  private connecting: Promise<void> | undefined;
  private connectionError = notConnected('no attempt has ended yet');
  private connectedAt = 0;
  private lostAt = -Infinity;

  constructor(
    settings: Settings,
    metrics: Metrics,
    private readonly logger: PinoLogger,
  ) {
    this.settings = settings.cassandra;
    this.timeoutMs = storageTimeoutMs(settings);
    this.defaultTable = defaultTable(settings);
    this.tables = new Map(tablesOf(settings).map((table) => [table, statementsFor(table)]));
    this.counters = registerCassandraMetrics(metrics, this.settings, () => this.clients);
  }

  async onModuleInit(): Promise<void> {
    this.connecting = this.connect();
    const waitMs = Math.min(this.settings.connect_timeout_ms, START_STOP_MS);
    await Promise.race([this.connecting, sleep(waitMs, undefined, { ref: false })]);
  }

  /** Does not wait for outstanding answers, unlike `Client.shutdown`. */
  async onApplicationShutdown(): Promise<void> {
    this.stopped.abort();
    await Promise.race([
      this.clients && close(this.clients),
      sleep(START_STOP_MS, undefined, { ref: false }),
    ]);
  }

  /** Resolves with the row that a read finds. Rejects with a StorageError if the cluster is at fault. */
  run(request: StatementRequest, options: RunOptions = {}): Promise<SessionRow | undefined> {
    const { deadline = performance.now() + this.timeoutMs, trace } = options;
    if (!trace) return this.execute(request, deadline);
    return this.traced(request, trace, (observer) => this.execute({ ...request, observer }, deadline));
  }

  /** Rejects with a StorageError of kind `timeout` if it is unknown whether a write was applied. */
  runConditional(request: TransactionRequest, { deadline, trace }: Limits): Promise<TransactionResult> {
    const run = async (observer?: StatementTrace): Promise<TransactionResult> => {
      const { driver } = this.clients ?? (await this.reconnected(deadline));
      return executeTransaction(driver, this.statementOf(request), { ...request, observer, deadline });
    };
    return trace ? this.traced(request, trace, run) : run();
  }

  /** Throws a StorageError that explains what is wrong with the session tables. Resolves if no node answers. */
  async requireTables(): Promise<void> {
    if (!this.clients) return;
    try {
      await this.requireTablesOf(this.clients.driver);
    } catch (error) {
      if (error instanceof StorageError) throw error;
    }
  }

  /** Returns the nodes of the local datacenter to which the driver is connected. */
  connectedHosts(): readonly Host[] {
    return this.clients?.driver.getState().getConnectedHosts() ?? [];
  }

  /** Returns the first row that this node, and no other, answers. */
  async queryNode(host: Host, cql: string, timeoutMs: number): Promise<types.Row> {
    if (!this.clients) throw this.connectionError;
    const options = { host, prepare: false, consistency: types.consistencies.one, readTimeout: timeoutMs };
    return (await this.clients.driver.execute(cql, [], options)).first();
  }

  private execute(request: StatementRequest, deadline: number): Promise<SessionRow | undefined> {
    if (!this.clients) return this.reconnected(deadline).then(() => this.execute(request, deadline));
    const { row, values = [], timestamp, observer } = request;
    const statement = this.statementOf(request);
    return this.clients.cqlClient.execute(
      { statement, values: [row.key, ...values], timestamp, observer },
      deadline,
    );
  }

  private statementOf({ row, statement }: StatementRequest | TransactionRequest): Statement<SessionRow> {
    return this.tables.get(row.table)![statement];
  }

  private async requireTablesOf(driver: Client): Promise<void> {
    for (const table of this.tables.keys()) await requireSessionTable(driver, parseTable(table));
  }

  private async traced<T>(
    request: StatementRequest | TransactionRequest,
    trace: RequestTrace,
    run: (observer: StatementTrace) => Promise<T>,
  ): Promise<T> {
    const observer = new StatementTrace(trace, this.statementOf(request), request.row.table);
    try {
      const result = await run(observer);
      observer.end();
      return result;
    } catch (error) {
      observer.end(error);
      throw error;
    }
  }

  /** Waits for a new connection, because it usually follows soon after all have broken at the same time. */
  private async reconnected(deadline: number): Promise<Clients> {
    while (!this.clients) {
      const waitMs = Math.min(this.lostAt + MAX_WAIT_MS, deadline) - performance.now();
      if (waitMs <= 0 || this.stopped.signal.aborted) throw this.connectionError;
      // The timer keeps the process alive while it starts: nothing else may be open then.
      await Promise.race([this.connecting, sleep(waitMs)]);
    }
    return this.clients;
  }

  /** Resolves after one attempt. If it failed, `connecting` is then the next one. */
  private async connect(delayMs = 0): Promise<void> {
    if (delayMs > 0) await sleep(delayMs, undefined, { ref: false });
    if (this.stopped.signal.aborted) return;
    try {
      const clients = await this.openClients();
      if (this.stopped.signal.aborted) return await close(clients);
      this.clients = clients;
      this.connectedAt = performance.now();
      this.watch(clients);
    } catch (error) {
      this.connectionError = error instanceof StorageError ? error : notConnected(this.reasonOf(error));
      this.logger.debug({ msg: 'connecting to Cassandra failed', reason: this.connectionError.message });
      this.connecting = this.connect(RECONNECT_MS);
    }
  }

  /** Uses new clients each time, so that host names are resolved again. */
  private async openClients(): Promise<Clients> {
    const { counters, settings } = this;
    const policy = new LocalDatacenterPolicy(settings);
    const driver = new Client(driverOptions(settings, policy));
    try {
      await driver.connect();
      driver.hosts.forEach(stopRating);
      await this.requireTablesOf(driver);
      const cqlClient = new CqlClient(driver, {
        ...cqlClientOptions(settings, policy.localDc, [...this.tables.values()]),
        onHedge: ({ name }) => counters.hedges.inc({ operation: name }),
        onRetry: () => counters.retries.inc(),
        onHealthChange: (...change) => this.logHealth(...change),
      });
      await cqlClient.connect();
      this.logConnected(driver, policy.localDc);
      return { driver, cqlClient };
    } catch (error) {
      void abandon(driver);
      throw error;
    }
  }

  /** A node that requires TLS closes an unencrypted connection without a reason. */
  private reasonOf(error: unknown): string {
    const reason = explain(error);
    const isHungUp = !this.settings.tls && /ECONNRESET|Socket was closed/.test(reason);
    return isHungUp ? `${reason} (set cassandra.tls if the nodes require TLS)` : reason;
  }

  private logConnected(driver: Client, datacenter: string): void {
    const hosts = driver.hosts.values();
    if (!this.settings.local_dc)
      this.logger.warn({
        msg: `cassandra.local_dc is not set: taking ${datacenter} from the contact points`,
        datacenters: datacentersOf(hosts),
      });
    this.logger.info({ msg: 'connected to Cassandra', datacenter, nodes: hosts.map((host) => host.address) });
  }

  private logHealth(node: string, isDeprioritized: boolean, reason: string): void {
    if (!isDeprioritized) return this.logger.info({ msg: 'Cassandra node recovered', node, reason });
    this.counters.deprioritizations.inc();
    this.logger.warn({ msg: 'Cassandra node deprioritized after repeated failures', node, reason });
  }

  private watch({ driver }: Clients): void {
    driver.on('hostUp', (host: Host) => {
      stopRating(host);
      this.logger.info({ msg: 'Cassandra node is up', node: host.address });
    });
    driver.on('hostDown', ({ address: node }: Host) => {
      this.logger.warn({ msg: 'Cassandra node is down', node });
      this.replaceIfLost(driver);
    });
    this.replaceIfLost(driver);
  }

  /** The driver does not reconnect once its last node is lost: see LocalDatacenterPolicy. */
  private replaceIfLost(driver: Client): void {
    const { clients } = this;
    if (clients?.driver !== driver || driver.getState().getConnectedHosts().length > 0) return;
    this.clients = undefined;
    this.connectionError = notConnected('no node is up');
    this.lostAt = performance.now();
    void close(clients).catch(() => undefined);
    this.connecting = this.connect(this.lostAt - this.connectedAt > STABLE_MS ? 0 : RECONNECT_MS);
  }
}

async function close({ driver, cqlClient }: Clients): Promise<void> {
  cqlClient.close();
  await driver.shutdown();
}

function notConnected(reason: string): StorageError {
  return new StorageError('unavailable', 'not connected to Cassandra', { cause: new Error(reason) });
}

/** If connecting has failed, `shutdown` does nothing, and the driver may continue to reconnect in the background. */
async function abandon(driver: Client): Promise<void> {
  const { controlConnection } = driver as unknown as {
    controlConnection: { reset(): Promise<void>; shutdown(): void };
  };
  await driver.shutdown().catch(() => undefined);
  await controlConnection.reset().catch(() => undefined);
  controlConnection.shutdown(); // last, because `reset` revokes it
}
