import { type Client, type ClientOptions, policies } from 'cassandra-driver';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import { PROBE_KEY } from '../session-store.js';
import { toStorageError } from './cassandra-errors.js';
import { ClusterClient } from './cluster-client.js';
import { addressOf, type KnownCluster, type SearchOptions } from './contact-points.js';
import { Coordinators, type CoordinatorsOptions } from './coordinators/coordinators.js';
import { datacenterOf, requireDatacenter } from './local-datacenter.js';
import type { Statement } from './statements.js';

/** Requests wait for `min` after a reset of all connections. The driver's default `max` is 10 minutes. */
const RECONNECT_MS = { min: 50, max: 2_000 };
const HEARTBEAT_MS = 5_000;
/**
 * More overdue answers than this end a connection: half of its streams. The driver's default of 64 is too low for an
 * overloaded node, which needs many seconds to accept a new connection (ADR 0021).
 */
const MAX_OVERDUE = 1_024;

export interface LocalClientOptions
  extends SearchOptions, Omit<CoordinatorsOptions, 'datacenter' | 'probe' | 'convertError' | 'isMember'> {
  /** The statements to prepare. The first is a read, which also probes deprioritized nodes. */
  statements: readonly Statement[];
}

export type NodeCounts = Record<'hosts' | 'hostsUp' | 'deprioritized' | 'connections' | 'inFlight', number>;

/** A client of the driver that is connected to the nodes of the local datacenter. */
export class LocalClient {
  private constructor(
    readonly driver: ClusterClient,
    readonly datacenter: string,
    readonly coordinators: Coordinators,
  ) {}

  static async connect(settings: CassandraSettings, options: LocalClientOptions): Promise<LocalClient> {
    const { connection, known, signal, onRefusal, statements, ...listeners } = options;
    const driver = await ClusterClient.create(settings, {
      connection,
      known,
      signal,
      onRefusal,
      driver: driverOptions(connection),
      chooseDatacenter: (addresses, nodes) =>
        known?.datacenter ?? settings.local_dc ?? datacenterOf(addresses, nodes),
    });
    try {
      const datacenter = requireDatacenter(driver.datacenter, driver.nodes());
      if (driver.members().length === 0) throw new Error(`no node in ${datacenter} is up`);
      await prepare(driver, statements);
      const probe = { statement: statements[0]!, key: PROBE_KEY, values: [PROBE_KEY] };
      const isMember = driver.isMember.bind(driver);
      const all = { ...listeners, datacenter, probe, isMember, convertError: toStorageError };
      return new LocalClient(driver, datacenter, new Coordinators(driver, all));
    } catch (error) {
      void driver.close();
      throw error;
    }
  }

  get isConnected(): boolean {
    return this.driver.members().length > 0;
  }

  get cluster(): KnownCluster {
    const { driver, datacenter } = this;
    const local = driver.nodes().filter((host) => host.datacenter === datacenter);
    return { name: driver.scope.cluster, datacenter, addresses: local.map(addressOf) };
  }

  counts(): NodeCounts {
    const hosts = this.driver.nodes();
    const state = this.driver.getState();
    return {
      hosts: hosts.length,
      hostsUp: hosts.filter((host) => this.driver.isUp(host)).length,
      deprioritized: this.coordinators.deprioritizedNodes,
      connections: hosts.reduce((sum, host) => sum + state.getOpenConnections(host), 0),
      inFlight: hosts.reduce((sum, host) => sum + state.getInFlightQueries(host), 0),
    };
  }

  /** Fails the requests in flight. Never rejects. */
  async close(): Promise<void> {
    this.coordinators.close();
    await this.driver.close();
  }
}

function driverOptions(connection: ClientOptions): ClientOptions {
  const { min, max } = RECONNECT_MS;
  return {
    socketOptions: { ...connection.socketOptions, defunctReadTimeoutThreshold: MAX_OVERDUE },
    pooling: { heartBeatInterval: HEARTBEAT_MS },
    policies: {
      reconnection: new policies.reconnection.ExponentialReconnectionPolicy(min, max, false),
    },
    // Otherwise the first request for a statement waits for every node, also for one that hangs.
    prepareOnAllHosts: false,
    queryOptions: { isIdempotent: true, fetchSize: 0 },
  };
}

/**
 * Prepares the statements now. The driver would do it at their first use, on a node of its choice, and no hedge helps if that
 * node hangs. It has no method for this: without values, `execute` prepares a statement and then rejects, before it sends it.
 */
async function prepare(driver: Client, statements: readonly Statement[]): Promise<void> {
  await Promise.allSettled(statements.map(({ cql }) => driver.execute(cql, {}, { prepare: true })));
}
