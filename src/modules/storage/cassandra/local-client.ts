import { type Client, type ClientOptions, policies } from 'cassandra-driver';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import { PROBE_KEY } from '../session-store.js';
import { toStorageError } from './cassandra-errors.js';
import { connect } from './connect.js';
import { Coordinators, type CoordinatorsOptions } from './coordinators/coordinators.js';
import { LocalDatacenterPolicy, requireDatacenter } from './local-datacenter.js';
import type { Statement } from './statements.js';

/** The driver's default would leave a node unused for up to 10 minutes after its return. */
const RECONNECT_MS = { min: 250, max: 2_000 };
const HEARTBEAT_MS = 5_000;
/**
 * More overdue answers than this end a connection: half of its streams. The driver's default of 64 is too low for an
 * overloaded node, which needs many seconds to accept a new connection (ADR 0021).
 */
const MAX_OVERDUE = 1_024;

export interface LocalClientOptions extends Omit<
  CoordinatorsOptions,
  'datacenter' | 'probe' | 'convertError'
> {
  /** The result of `connectionOptions`. */
  connection: ClientOptions;
  /** The statements to prepare. The first is a read, which also probes deprioritized nodes. */
  statements: readonly Statement[];
}

export type NodeCounts = Record<'hosts' | 'hostsUp' | 'deprioritized' | 'connections' | 'inFlight', number>;

/** A client of the driver that is connected to the nodes of the local datacenter. */
export class LocalClient {
  private constructor(
    readonly driver: Client,
    readonly datacenter: string,
    readonly coordinators: Coordinators,
  ) {}

  static async connect(settings: CassandraSettings, options: LocalClientOptions): Promise<LocalClient> {
    const { connection, statements, ...listeners } = options;
    let policy: LocalDatacenterPolicy | undefined;
    const driver = await connect(settings, (contactPoints) => {
      policy = new LocalDatacenterPolicy(contactPoints, settings.local_dc);
      return driverOptions(connection, policy);
    });
    try {
      const datacenter = requireDatacenter(policy?.datacenter, driver.hosts.values());
      await prepare(driver, statements);
      const probe = { statement: statements[0]!, key: PROBE_KEY, values: [PROBE_KEY] };
      const all = { ...listeners, datacenter, probe, convertError: toStorageError };
      return new LocalClient(driver, datacenter, new Coordinators(driver, all));
    } catch (error) {
      void driver.shutdown().catch(() => undefined);
      throw error;
    }
  }

  /** A connection to a contact point in another datacenter does not count. */
  get isConnected(): boolean {
    const hosts = this.driver.getState().getConnectedHosts();
    return hosts.some(({ datacenter }) => datacenter === this.datacenter);
  }

  counts(): NodeCounts {
    const hosts = this.driver.hosts.values();
    const state = this.driver.getState();
    return {
      hosts: hosts.length,
      hostsUp: hosts.filter((host) => host.isUp()).length,
      deprioritized: this.coordinators.deprioritizedNodes,
      connections: hosts.reduce((sum, host) => sum + state.getOpenConnections(host), 0),
      inFlight: hosts.reduce((sum, host) => sum + state.getInFlightQueries(host), 0),
    };
  }

  /** Fails the requests in flight. Never rejects. */
  async close(): Promise<void> {
    this.coordinators.close();
    await this.driver.shutdown().catch(() => undefined);
  }
}

function driverOptions(connection: ClientOptions, policy: LocalDatacenterPolicy): ClientOptions {
  const { min, max } = RECONNECT_MS;
  return {
    ...connection,
    contactPoints: policy.contactPoints,
    socketOptions: { ...connection.socketOptions, defunctReadTimeoutThreshold: MAX_OVERDUE },
    pooling: { heartBeatInterval: HEARTBEAT_MS },
    policies: {
      loadBalancing: policy,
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
