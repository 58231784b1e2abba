import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { type Client, type ClientOptions, type Host, types } from 'cassandra-driver';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import { Counter } from 'prom-client';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import { defaultTable, tablesOf } from '../../../config/namespaces.js';
import { Settings } from '../../../config/settings.js';
import type { RequestTrace } from '../../tracing/request-trace.js';
import { StorageError } from '../storage-error.js';
import { storageTimeoutMs } from '../storage-timeout.js';
import { explainConnectError } from './cassandra-errors.js';
import { connectionOptions } from './client-options.js';
import { MAX_RETRY_MS, RETRY_MS } from './contact-points.js';
import { LocalClient, type NodeCounts } from './local-client.js';
import { datacentersOf } from './local-datacenter.js';
import { requireSessionTable } from './session-table.js';
import { StatementTrace } from './statement-trace.js';
import {
  parseTable,
  type SessionRow,
  type Statement,
  STATEMENT_NAMES,
  type StatementRequest,
  statementsFor,
  type TableStatements,
} from './statements.js';

/** After the last connection is lost, requests wait up to this long for a new one. */
const MAX_WAIT_MS = 1_000;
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
 * Connects to Cassandra in the background, so that the service can start before the cluster. The driver reconnects to the
 * nodes by itself. While none is up, a new client also searches for them, in case their addresses have changed (ADR 0024).
 */
@Injectable()
export class CassandraService implements OnModuleInit, OnApplicationShutdown {
  /** The time limit of a request, with all its statements. */
  readonly timeoutMs: number;
  readonly defaultTable: string;
  private readonly settings: CassandraSettings;
  private readonly tables: ReadonlyMap<string, TableStatements>;
  private readonly connection: ClientOptions;
  /** Without `request_id`: what a request has set off in the driver outlasts it. */
  private readonly logger: Logger;
  /** The last client that has connected. It stays open during an outage. */
  private latest: LocalClient | undefined;
  /** The same client, but undefined during an outage. */
  private client: LocalClient | undefined;
  /** Aborted when the current outage ends, or the service stops. */
  private outage = newOutage();
  /** Refusals that have been logged since a node went down. Each attempt to connect would repeat them. */
  private readonly refusals = new Set<string>();
  private connectionError = notConnected('no attempt has ended yet', { isSlowness: true });
  private lostAt = -Infinity;

  constructor(
    settings: Settings,
    { logger }: PinoLogger,
    @InjectMetric('kask_cassandra_hedges_total') private readonly hedges: Counter<'operation'>,
    @InjectMetric('kask_cassandra_next_tries_total') private readonly retries: Counter,
    @InjectMetric('kask_cassandra_put_aside_total') private readonly deprioritizations: Counter,
  ) {
    this.logger = logger;
    this.settings = settings.cassandra;
    this.timeoutMs = storageTimeoutMs(settings);
    this.defaultTable = defaultTable(settings);
    this.tables = new Map(tablesOf(settings).map((table) => [table, statementsFor(table)]));
    this.connection = connectionOptions(this.settings);
    for (const operation of STATEMENT_NAMES) hedges.inc({ operation }, 0);
  }

  /** Whether there are connections, but no node has answered for seconds. */
  get isSilent(): boolean {
    return this.client?.isConnected === true && this.connectedHosts().length === 0;
  }

  async onModuleInit(): Promise<void> {
    const waitMs = Math.min(this.settings.connect_timeout_ms, START_STOP_MS);
    await Promise.race([this.connect(this.outage.signal), sleep(waitMs, undefined, { ref: false })]);
  }

  /** Does not wait for outstanding answers, unlike `Client.shutdown`. */
  async onApplicationShutdown(): Promise<void> {
    this.outage.abort();
    this.client = undefined;
    await Promise.race([this.latest?.close(), sleep(START_STOP_MS, undefined, { ref: false })]);
  }

  /** Resolves with the row that a read finds. Rejects with a StorageError if the cluster is at fault. */
  run(request: StatementRequest, options: RunOptions = {}): Promise<SessionRow | undefined> {
    const { deadline = performance.now() + this.timeoutMs, trace } = options;
    return trace ? this.executeTraced(request, deadline, trace) : this.execute(request, deadline);
  }

  /** Throws a StorageError that explains what is wrong with the session tables. Resolves if no node answers. */
  async requireTables(): Promise<void> {
    if (!this.client || this.connectedHosts().length === 0) return;
    try {
      await this.requireTablesOf(this.client.driver);
    } catch (error) {
      if (error instanceof StorageError) throw error;
    }
  }

  /** Returns the nodes of the local datacenter that take requests. */
  connectedHosts(): readonly Host[] {
    return this.client?.coordinators.available().map(({ host }) => host) ?? [];
  }

  counts(): NodeCounts {
    return this.client?.counts() ?? { hosts: 0, hostsUp: 0, deprioritized: 0, connections: 0, inFlight: 0 };
  }

  /** Returns the first row that this node, and no other, answers. */
  async queryNode(host: Host, cql: string, timeoutMs: number): Promise<types.Row> {
    if (!this.client) throw this.connectionError;
    const options = { host, consistency: types.consistencies.one, readTimeout: timeoutMs };
    return (await this.client.driver.execute(cql, [], options)).first();
  }

  private async execute(request: StatementRequest, deadline: number): Promise<SessionRow | undefined> {
    const { coordinators } = this.client ?? (await this.reconnected(deadline));
    const {
      row: { key },
      values = [],
      timestamp,
      observer,
    } = request;
    const statement = this.statementOf(request);
    const bound = { statement, key, values: [key, ...values], timestamp, observer };
    const row = await coordinators.execute(bound, deadline);
    return row && statement.readRow?.(row);
  }

  private statementOf({ row, statement }: StatementRequest): Statement {
    return this.tables.get(row.table)![statement];
  }

  private async requireTablesOf(driver: Client): Promise<void> {
    for (const table of this.tables.keys()) await requireSessionTable(driver, parseTable(table));
  }

  private async executeTraced(
    request: StatementRequest,
    deadline: number,
    trace: RequestTrace,
  ): Promise<SessionRow | undefined> {
    const observer = new StatementTrace(trace, this.statementOf(request), request.row.table);
    try {
      const result = await this.execute({ ...request, observer }, deadline);
      observer.end();
      return result;
    } catch (error) {
      observer.end(error);
      throw error;
    }
  }

  /** Waits for a new connection, because it usually follows soon after all have broken at the same time. */
  private async reconnected(deadline: number): Promise<LocalClient> {
    while (!this.client) {
      const waitMs = Math.min(this.lostAt + MAX_WAIT_MS, deadline) - performance.now();
      const { signal } = this.outage;
      if (waitMs <= 0 || signal.aborted) throw this.connectionError;
      await sleep(waitMs, undefined, { signal }).catch(() => undefined);
    }
    return this.client;
  }

  /** Resolves after one attempt. Further ones follow until the outage ends. */
  private async connect(outage: AbortSignal, delayMs = 0): Promise<void> {
    if (delayMs > 0) await sleep(delayMs, undefined, { ref: false });
    if (outage.aborted) return;
    try {
      const client = await this.openClient(outage);
      if (outage.aborted) return await client.close();
      void this.latest?.close();
      this.latest = client;
      this.watch(client);
    } catch (error) {
      if (outage.aborted) return;
      this.connectionError =
        error instanceof StorageError ? error : notConnected(explainConnectError(error, this.settings));
      this.logger.debug({ msg: 'connecting to Cassandra failed', reason: this.connectionError.message });
      void this.connect(outage, Math.min(Math.max(2 * delayMs, RETRY_MS), MAX_RETRY_MS));
    }
  }

  private async openClient(signal: AbortSignal): Promise<LocalClient> {
    const client: LocalClient = await LocalClient.connect(this.settings, {
      connection: this.connection,
      known: this.latest?.cluster,
      signal,
      onRefusal: (node, reason) => this.logRefusal(node, reason),
      statements: [...this.tables.values()].flatMap((table) => Object.values(table)),
      onHedge: ({ name }) => this.hedges.inc({ operation: name }),
      onRetry: () => this.retries.inc(),
      onHealthChange: (...change) => this.logHealth(...change),
      onMixedUpAnswer: (node) => {
        this.logger.error({ msg: 'Cassandra node sent the answer to another request', node });
        // The next wrong answer may be "no row", which has no key to check.
        this.beginOutage(client, 'answers were mixed up');
        void client.close();
      },
    });
    try {
      await this.requireTablesOf(client.driver);
    } catch (error) {
      void client.close();
      throw error;
    }
    return client;
  }

  private logConnected({ driver, datacenter }: LocalClient): void {
    const hosts = driver.nodes();
    if (!this.settings.local_dc)
      this.logger.warn({
        msg: `cassandra.local_dc is not set: taking ${datacenter} from the contact points`,
        datacenters: datacentersOf(hosts),
      });
    this.logger.info({ msg: 'connected to Cassandra', datacenter, nodes: hosts.map((host) => host.address) });
  }

  private logRefusal(node: string, reason: string): void {
    if (this.refusals.has(`${node} ${reason}`)) return;
    this.refusals.add(`${node} ${reason}`);
    this.logger.error({ msg: 'Cassandra node refused', node, reason });
  }

  private logHealth(node: string, isDeprioritized: boolean, reason: string): void {
    if (!isDeprioritized) return this.logger.info({ msg: 'Cassandra node recovered', node, reason });
    this.deprioritizations.inc();
    this.logger.warn({ msg: 'Cassandra node deprioritized after repeated failures', node, reason });
  }

  private watch(client: LocalClient): void {
    const update = (): void => {
      if (client.isConnected) this.endOutage(client);
      else this.beginOutage(client, 'no node is up');
    };
    client.driver.on('hostUp', ({ address: node }: Host) =>
      this.logger.info({ msg: 'Cassandra node is up', node }),
    );
    client.driver.on('hostDown', ({ address: node }: Host) => {
      this.logger.warn({ msg: 'Cassandra node is down', node });
      this.refusals.clear();
    });
    for (const event of ['memberUp', 'hostDown', 'hostRemove']) client.driver.on(event, update);
    this.endOutage(client);
    update();
  }

  private endOutage(client: LocalClient): void {
    if (this.outage.signal.aborted) return;
    this.client = client;
    this.outage.abort();
    this.logConnected(client);
  }

  private beginOutage(client: LocalClient, reason: string): void {
    if (this.client !== client) return;
    this.client = undefined;
    this.connectionError = notConnected(reason);
    this.lostAt = performance.now();
    this.outage = newOutage();
    // The driver gets the first chance: on a large ring, a new client blocks the process while it sorts the tokens.
    void this.connect(this.outage.signal, RETRY_MS);
  }
}

function newOutage(): AbortController {
  const outage = new AbortController();
  // Each waiting request adds a listener.
  setMaxListeners(0, outage.signal);
  return outage;
}

function notConnected(reason: string, { isSlowness = false } = {}): StorageError {
  return new StorageError('unavailable', 'not connected to Cassandra', {
    cause: new Error(reason),
    isSlowness,
  });
}
