import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { type DseClientOptions, type Host, policies } from 'cassandra-driver';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import type { CassandraSettings } from '../../../../config/sections/cassandra-settings.js';
import { listTables } from '../../../../config/namespaces/namespaces.js';
import { Settings } from '../../../../config/settings.js';
import { LogThrottle } from '../../../../logging/log-throttle.js';
import { StorageError } from '../../storage-error.js';
import { explainConnectError } from '../errors/advice.js';
import { DatacenterDownError, isUnauthorized } from '../errors/classification.js';
import { explain } from '../errors/node-errors.js';
import { hasReplicasIn, type LiveKeyspace, readKeyspace } from '../schema/live-schema.js';
import { assertSessionTables } from '../statements/session-table.js';
import { parseTable, statementsFor } from '../statements/statements.js';
import { connectionOptions } from './client-options.js';
import { ClusterClient } from './cluster-client.js';
import {
  parseIpAddress,
  type ContactPoint,
  findDisagreement,
  findContactPoints,
  resolveAddresses,
  RETRY_MS,
} from './contact-points.js';
import { listDatacenters, assertDatacenterExists } from './local-datacenter.js';

/**
 * How long requests wait for a new connection after the last one to a datacenter is lost. After that, the
 * datacenter counts as down. The wait keeps a mere connection reset from starting a fallback.
 */
const RECONNECT_GRACE_MS = 1_000;
/** How long the service waits for Cassandra when it starts and when it stops. */
const START_STOP_MS = 1_000;
/**
 * The range of the delay between attempts to connect. The delay grows exponentially, because checking a
 * password costs a node much CPU time.
 */
const RECONNECT_MS = { min: 50, max: 2_000 };
/** How long a connection is idle before the driver tests it with a heartbeat. */
const HEARTBEAT_INTERVAL_MS = 5_000;
/** How often the replication of the keyspaces is read again. */
export const KEYSPACES_MS = 60_000;
/**
 * The number of timed-out requests above which the driver closes a connection: half of its streams. The
 * default of 64 is too low for an overloaded node, which needs many seconds to accept a new connection
 * (docs/change/overload.md).
 */
const MAX_OVERDUE_ANSWERS = 1_024;
const NOT_CONNECTED = 'not connected to Cassandra';
const LOGIN_REFUSED = `${NOT_CONNECTED}, which refuses the login`;

/**
 * Connects to Cassandra in the background, so that the service can start before the cluster. The driver
 * reconnects to the nodes by itself. While no local one is up, a new client also searches `cassandra.hosts`,
 * whose addresses may have changed (docs/change/failover.md#node-checks).
 */
@Injectable()
export class ClusterConnectionService implements OnModuleInit, OnApplicationShutdown {
  /** The last client that has connected. It stays open during an outage. */
  client: ClusterClient | undefined;
  private readonly settings: CassandraSettings;
  private readonly tables: readonly string[];
  private readonly connection: DseClientOptions;
  /**
   * A logger without `request_id`, because the work of the driver outlasts the request that has caused it.
   */
  private readonly logger: Logger;
  /** Emits `memberUp` to the requests that wait for a connection. */
  private readonly events = new EventEmitter().setMaxListeners(0);
  /** By datacenter, the time of `performance.now()` at which a connection was last lost. */
  private readonly lostAt = new Map<string, number>();
  /**
   * Cancels the latest search for a new client, when a local node is connected or the service stops. Each
   * outage of the local nodes gets a new search.
   */
  private latestSearch = new AbortController();
  /** Why the last attempt to open a client has failed. Requests without a connection report this reason. */
  private searchError: StorageError | undefined = notConnected('no attempt has ended yet', {
    isTimeoutOrOverload: true,
  });
  /** Faults that have been logged since a local node was lost. Each attempt to connect would repeat them. */
  private readonly logged = new LogThrottle();
  /**
   * The keyspaces of the session tables. Until they have been read, every datacenter is assumed to have
   * replicas.
   */
  private keyspaces: LiveKeyspace[] | undefined;
  private readonly keyspacesTimer = setInterval(() => void this.readKeyspaces(), KEYSPACES_MS).unref();

  constructor(settings: Settings, { logger }: PinoLogger) {
    this.logger = logger;
    this.settings = settings.cassandra;
    this.tables = listTables(settings);
    this.connection = connectionOptions(this.settings);
  }

  async onModuleInit(): Promise<void> {
    const waitMs = Math.min(this.settings.connect_timeout_ms, START_STOP_MS);
    await Promise.race([this.search(this.latestSearch.signal), sleep(waitMs, undefined, { ref: false })]);
  }

  /**
   * Closes the client. Waits at most `START_STOP_MS`, because `Client.shutdown` waits for outstanding
   * answers.
   */
  async onApplicationShutdown(): Promise<void> {
    this.latestSearch.abort();
    clearInterval(this.keyspacesTimer);
    const closed = this.client?.removeAllListeners('memberDown').close();
    await Promise.race([closed, sleep(START_STOP_MS, undefined, { ref: false })]);
  }

  /** Returns the name of the local datacenter. Throws a StorageError if no client has connected yet. */
  localDatacenter(): string {
    if (!this.client) throw this.searchError!;
    return this.client.datacenter;
  }

  /**
   * Returns the other datacenters that may get statements. A datacenter without replicas, as for analytics,
   * cannot serve.
   */
  remoteDatacenters(): string[] {
    const nodes = this.client?.nodes().filter((host) => this.client?.uses(host)) ?? [];
    return listDatacenters(nodes).filter(
      (each) => each !== this.localDatacenter() && this.hasReplicasIn(each),
    );
  }

  /**
   * Returns whether any keyspace of sessions has replicas there. Returns true until the keyspaces have been
   * read.
   */
  hasReplicasIn(datacenter: string): boolean {
    return this.keyspaces?.some((keyspace) => hasReplicasIn(keyspace, datacenter)) ?? true;
  }

  /**
   * Returns the IP addresses of the nodes that may get statements, whether they are up or not. Until a client
   * has connected, returns those of `cassandra.hosts` that can be resolved.
   */
  async nodeAddresses(): Promise<string[]> {
    const nodes = this.client?.nodes().filter((host) => this.client?.uses(host));
    if (nodes) return nodes.filter(({ datacenter }) => this.hasReplicasIn(datacenter)).map(parseIpAddress);
    const lookups = this.settings.hosts.map((host) => resolveAddresses(host).catch(() => []));
    return (await Promise.all(lookups)).flat();
  }

  /** Returns the options of `tls.connect` that the driver uses, or undefined without `cassandra.tls`. */
  tlsOptions(): DseClientOptions['sslOptions'] {
    return this.connection.sslOptions;
  }

  isConnectedTo(datacenter: string): boolean {
    return Boolean(this.client?.members(datacenter).length);
  }

  /**
   * Returns a client with a connection to the datacenter. Waits for a new connection after a reset, because
   * it usually follows soon. Rejects with a DatacenterDownError after `RECONNECT_GRACE_MS` without
   * connections, or with a plain StorageError if the deadline, a time of `performance.now()`, comes first.
   */
  async clientFor(datacenter: string, deadline: number): Promise<ClusterClient> {
    while (!this.isConnectedTo(datacenter)) {
      const downAt = (this.lostAt.get(datacenter) ?? -Infinity) + RECONNECT_GRACE_MS;
      const waitMs = Math.ceil(Math.min(downAt, deadline) - performance.now());
      if (waitMs <= 0) {
        const { reason, cause } = this.searchError ?? notConnected(`no node in ${datacenter} is up`);
        throw deadline < downAt
          ? new StorageError('unavailable', reason, { cause })
          : new DatacenterDownError(reason, cause);
      }
      await once(this.events, 'memberUp', { signal: AbortSignal.timeout(waitMs) }).catch(() => undefined);
    }
    return this.client!;
  }

  private get isSearching(): boolean {
    return !this.latestSearch.signal.aborted;
  }

  /**
   * Tries to open a new client, and resolves after the first attempt. Further attempts follow until
   * `signal` cancels the search.
   */
  private async search(signal: AbortSignal, attempt = 0): Promise<void> {
    try {
      const client = await this.openClient(signal, attempt);
      if (signal.aborted) void client.close();
      else this.use(client);
    } catch (error) {
      if (signal.aborted) return;
      const reason = isUnauthorized(error) ? LOGIN_REFUSED : NOT_CONNECTED;
      this.searchError =
        error instanceof StorageError
          ? error
          : notConnected(explainConnectError(error, this.settings), { reason });
      const line = { msg: 'connecting to Cassandra failed', reason: explain(this.searchError.cause) };
      // While another datacenter serves, the process stays ready, so only the log can show the reason.
      if (this.client?.members().length) this.logOnce(line);
      else this.logger.debug(line);
    }
    const delayMs = Math.min(RETRY_MS * 2 ** attempt, RECONNECT_MS.max);
    if (!signal.aborted) setTimeout(() => void this.search(signal, attempt + 1), delayMs).unref();
  }

  protected async openClient(signal: AbortSignal, attempt: number): Promise<ClusterClient> {
    signal.throwIfAborted();
    const { settings, connection, client: previous } = this;
    // The nodes of the previous client are tried only if that client is closed. An open client reconnects to
    // them by itself.
    const known = previous?.isClosed ? previous.nodes().filter((host) => previous.uses(host)) : [];
    const hosts = [...settings.hosts, ...known.map(parseIpAddress)];
    const connected = previous?.members().map(parseIpAddress) ?? [];
    const onMismatch = (node: string, reason: string) =>
      this.logOnce({ msg: 'Cassandra node refused', node, reason });
    // An address may pass to a node of another cluster, which has none of the sessions.
    const cluster_name = settings.cluster_name ?? previous?.clusterName;
    const found = await findContactPoints(
      { ...settings, hosts, cluster_name },
      { connection, signal, onMismatch, skipped: connected },
    );
    signal.throwIfAborted();
    const client = await ClusterClient.open(settings, {
      contact: this.chooseContact(found.contacts, attempt),
      addresses: found.addresses.flat(),
      previousDatacenter: previous?.datacenter,
      driver: serviceOptions(connection),
      // The new client must also serve the datacenter that is in use meanwhile.
      waitsForAll: connected.length > 0,
      onMismatch,
    });
    try {
      assertDatacenterExists(client.datacenter, client.nodes());
      await this.prepare(client);
      const needed = connected.length > 0 ? client.datacenter : undefined;
      if (client.members(needed).length === 0) throw new Error(`no node in ${client.datacenter} is up`);
      return client;
    } catch (error) {
      void client.close();
      throw error;
    }
  }

  private chooseContact(contacts: readonly ContactPoint[], attempt: number): ContactPoint {
    const disagreement = findDisagreement(contacts);
    if (disagreement) this.logOnce({ msg: `${disagreement}; set cassandra.cluster_name` });
    const { client } = this;
    const local = contacts.filter(
      ({ datacenter }) => datacenter === (client?.datacenter ?? this.settings.local_dc),
    );
    // A client with remote connections is replaced only for a local node of its cluster that it does not
    // know.
    const usable = client?.members().length
      ? local.filter((contact) => client.isUndiscoveredNode(contact))
      : [...new Set([...local, ...contacts])];
    if (usable.length === 0) throw new Error(`no node in ${client?.datacenter} is up`);
    // After a failure the next contact point has its turn, because the first one may belong to a cluster
    // without our tables.
    return usable[attempt % usable.length]!;
  }

  /**
   * Prepares the statements now. The driver would do it at their first use, on a node of its choice, and no
   * hedge helps if that node hangs. The driver has no method that only prepares: without values, `execute`
   * prepares a statement and then rejects, before it sends it.
   */
  private async prepare(client: ClusterClient): Promise<void> {
    const statements = this.tables.flatMap((table) => Object.values(statementsFor(table)));
    await Promise.allSettled(statements.map(({ cql }) => client.execute(cql, {}, { prepare: true })));
    if (client.members().length > 0) await assertSessionTables(client, this.tables);
  }

  private use(client: ClusterClient): void {
    // Closing emits `memberDown`, so a datacenter that the new client still lacks gets `RECONNECT_GRACE_MS`.
    void this.client?.close();
    this.client = client;
    this.searchError = undefined;
    // At the start, local nodes get the same time to connect as after a reset.
    if (this.lostAt.size === 0) this.lostAt.set(client.datacenter, performance.now());
    client.on('hostUp', ({ address: node }: Host) => this.logger.info({ msg: 'Cassandra node is up', node }));
    client.on('hostDown', ({ address: node, datacenter }: Host) => {
      if (datacenter) this.logger.warn({ msg: 'Cassandra node is down', node, datacenter });
    });
    client.on('memberUp', () => this.onMemberUp(client));
    client.on('memberDown', ({ datacenter }: Host) => {
      this.lostAt.set(datacenter, performance.now());
      if (datacenter === client.datacenter) this.logged.reset();
      if (this.isConnectedTo(client.datacenter) || this.isSearching) return;
      const { signal } = (this.latestSearch = new AbortController());
      // The search for a new client waits, so that the driver can reconnect first: the driver needs only one
      // login for each node.
      setTimeout(() => void this.search(signal), RETRY_MS).unref();
    });
    this.onMemberUp(client);
    void this.readKeyspaces();
  }

  /** Reloads the replication of the keyspaces. Keeps the last result if a keyspace cannot be read. */
  private async readKeyspaces(): Promise<void> {
    const { client } = this;
    if (!client || listDatacenters(client.nodes()).length < 2) return;
    const names = [...new Set(this.tables.map((table) => parseTable(table).keyspace))];
    const keyspaces = await Promise.all(
      names.map((name) => readKeyspace(client, name).catch(() => undefined)),
    );
    if (keyspaces.every((keyspace) => keyspace !== undefined)) this.keyspaces = keyspaces;
  }

  private onMemberUp(client: ClusterClient): void {
    this.events.emit('memberUp');
    if (!this.isSearching || !this.isConnectedTo(client.datacenter)) return;
    this.latestSearch.abort();
    this.searchError = undefined;
    const { datacenter } = client;
    const nodes = client.nodes();
    if (!this.settings.local_dc)
      this.logger.warn({
        msg: `cassandra.local_dc is not set: taking ${datacenter} from the contact points`,
        datacenters: listDatacenters(nodes),
      });
    this.logger.info({ msg: 'connected to Cassandra', datacenter, nodes: nodes.map((host) => host.address) });
  }

  private logOnce(line: Record<string, string>): void {
    if (this.logged.mayLog(JSON.stringify(line))) this.logger.error(line);
  }
}

function serviceOptions(connection: DseClientOptions): DseClientOptions {
  const { min, max } = RECONNECT_MS;
  return {
    ...connection,
    socketOptions: { ...connection.socketOptions, defunctReadTimeoutThreshold: MAX_OVERDUE_ANSWERS },
    pooling: { ...connection.pooling, heartBeatInterval: HEARTBEAT_INTERVAL_MS },
    policies: { reconnection: new policies.reconnection.ExponentialReconnectionPolicy(min, max, false) },
    queryOptions: { ...connection.queryOptions, isIdempotent: true },
  };
}

function notConnected(
  cause: string,
  { reason = NOT_CONNECTED, isTimeoutOrOverload = false } = {},
): StorageError {
  return new StorageError('unavailable', reason, { cause: new Error(cause), isTimeoutOrOverload });
}
