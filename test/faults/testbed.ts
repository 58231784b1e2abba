import path from 'node:path';
import { type Client, types } from 'cassandra-driver';
import { untilServes } from '../harness/cassandra/availability.js';
import { CassandraCluster } from '../harness/cassandra/cluster.js';
import type { CassandraNode } from '../harness/cassandra/node.js';
import { SERVICE_ROLE, withClient } from '../harness/cassandra/node-client.js';
import { eventually, patiently } from '../harness/poll.js';
import { alterRetryOptions } from '../harness/cassandra/retry-options.js';
import { KeyFileWriter } from '../harness/storage/key-file-writer.js';
import { metric } from '../harness/monitoring/metrics.js';
import { send } from '../harness/http/send.js';
import { type Datacenter, DATACENTERS, Load, type Sample } from './load.js';
import { ServicePool } from './service-pool.js';

const NODES = 3;
const KEYSPACE = 'sessions';
const TABLES = ['values', 'moved'];
/** In each datacenter. At 50, the six nodes and their clients can fill two cores before any failure. */
const REQUESTS_PER_SECOND = 30;
/** New nodes need the CPU to compile their code. On a slow machine, a failure at that time makes the remaining replicas time out. */
const WARM_UP_REQUESTS = 3_000;
/** The settings of nodes that docs/run/cassandra.md recommends. */
const AUTH_CACHES = {
  roles_validity: '10m',
  roles_update_interval: '2s',
  permissions_validity: '10m',
  permissions_update_interval: '2s',
};

type ThreeNodes = [CassandraNode, CassandraNode, CassandraNode];

/** Two datacenters of three Cassandra nodes, with the service and its clients in each. */
export class Testbed {
  readonly eqiad: ThreeNodes;
  readonly codfw: ThreeNodes;
  readonly services: Record<Datacenter, ServicePool>;
  readonly samples: Sample[] = [];
  /** Settings for processes that start from now on. */
  private namespaces?: Record<string, unknown>;
  private readonly loads: Load[];

  private constructor(readonly cluster: CassandraCluster) {
    this.eqiad = cluster.nodes.slice(0, NODES) as ThreeNodes;
    this.codfw = cluster.nodes.slice(NODES) as ThreeNodes;
    this.services = { eqiad: this.poolIn('eqiad'), codfw: this.poolIn('codfw') };
    this.loads = DATACENTERS.map((name) => new Load(name, this.services[name], this.samples));
  }

  static async open(): Promise<Testbed> {
    const cluster = await CassandraCluster.start({
      datacenters: Object.fromEntries(DATACENTERS.map((name) => [name, NODES])),
      authentication: true,
      partitions: true,
      jmx: true,
      isPolite: true,
      // A coordinator waits half of this time for a replica that hangs, until it has calculated the table's speculative_retry.
      yaml: { read_request_timeout: '2000ms', ...AUTH_CACHES },
    });
    const testbed = new Testbed(cluster);
    await cluster.createSessionTables(KEYSPACE, TABLES);
    await cluster.createServiceRole(KEYSPACE, TABLES);
    for (const table of TABLES) await cluster.execute(alterRetryOptions(KEYSPACE, table));
    for (const pool of testbed.pools) await pool.start();
    await testbed.untilHealthy();
    await Promise.all(testbed.loads.map((load) => load.createSessions()));
    for (const load of testbed.loads) load.start(REQUESTS_PER_SECOND);
    await testbed.untilRequests(WARM_UP_REQUESTS);
    return testbed;
  }

  async close(): Promise<void> {
    await Promise.all(this.loads.map((load) => load.stop()));
    await Promise.all(this.pools.map((pool) => pool.kill()));
    await this.cluster.stop();
  }

  get pools(): ServicePool[] {
    return Object.values(this.services);
  }

  /** Resolves when all nodes see each other and the service is ready in its own datacenter. */
  async untilHealthy(): Promise<void> {
    await Promise.all(this.cluster.nodes.map((node) => untilServes(node, types.consistencies.all)));
    await Promise.all(this.pools.map((pool) => pool.untilReady()));
    await Promise.all(this.pools.map((pool) => pool.untilUsing('local')));
  }

  /** Resolves when so many more requests have ended. */
  async untilRequests(count: number): Promise<void> {
    const total = this.samples.length + count;
    await eventually(() => expect(this.samples.length).toBeGreaterThan(total));
  }

  /** Gives the sessions of the load a table and a key file of their own, for processes that start from now on. */
  moveSessions(until: number): void {
    const key_file = path.join(this.cluster.directory, 'keys');
    new KeyFileWriter().write(key_file, ['value a', 'row a']);
    const previous = { table: 'values', key_file: 'none', until: new Date(until).toISOString() };
    this.namespaces = { moved: { keys: ['session*'], table: 'moved', key_file, previous } };
  }

  /** Resolves when no delete is pending, and checks that deleted sessions are gone in both datacenters. */
  async untilDeletedEverywhere(): Promise<void> {
    for (const kask of this.pools.flatMap(({ processes }) => processes))
      await eventually(async () => expect(await metric(kask, 'kask_pending_deletes')).toBe(0), 60_000);
    for (const [session, answerToDelete] of this.loads.flatMap((load) => [...load.deleted]))
      for (const url of this.pools.map((pool) => pool.url(session)))
        await eventually(async () => {
          const { status } = await send(url);
          expect({ session, answerToDelete, status }).toEqual({ session, answerToDelete, status: 404 });
        }, 10_000);
  }

  /** Runs an action that may lose pending deletes. Later checks skip the deletes that got 503 or 504 during the action. */
  async allowLostDeletes(action: () => Promise<void>): Promise<void> {
    const earlier = new Map(this.loads.flatMap(({ deleted }) => [...deleted]));
    await action();
    for (const { deleted } of this.loads)
      for (const [session, answer] of deleted)
        if (answer !== earlier.get(session) && /^50[34]/.test(answer)) deleted.delete(session);
  }

  /** Checks that clients read the latest value of every session in the datacenter where they have written it. */
  async expectLatestValues(): Promise<void> {
    for (const load of this.loads) await load.expectLatestValues();
  }

  /** Resolves when codfw has the writes that eqiad has acknowledged so far, and prints how many it lacked at first. */
  async untilReplicated(): Promise<void> {
    const [{ latest }] = this.loads as [Load];
    const lacking = new Map(latest);
    const check = async (): Promise<number> => {
      for (const [session, value] of lacking) {
        const { body } = await send(this.services.codfw.url(session));
        if (!latest.has(session) || parseInt(body.toString()) >= value) lacking.delete(session);
      }
      return lacking.size;
    };
    process.stdout.write(`codfw lacks ${await check()} of the ${latest.size} last writes in eqiad\n`);
    await patiently(async () => expect(await check()).toBe(0));
  }

  /** A read at ALL gives each replica every write that another one has. Hints do the same, but a client cannot see when they are done. */
  async repairReplicas(sessions: readonly { key: string }[]): Promise<void> {
    const select = `SELECT value FROM ${KEYSPACE}."values" WHERE key = ?`;
    const options = { prepare: true, consistency: types.consistencies.all };
    await this.withClient(async (client) => {
      for (const { key } of sessions) await eventually(() => client.execute(select, [key], options));
    });
  }

  /** Connects to a node in eqiad with the role of the service. */
  withClient<T>(use: (client: Client) => Promise<T>): Promise<T> {
    return withClient(this.eqiad[1].address, { authentication: true, role: SERVICE_ROLE }, use);
  }

  /** Sets the requests a second in eqiad and codfw. */
  async setRates(perSecond = [REQUESTS_PER_SECOND, REQUESTS_PER_SECOND]): Promise<void> {
    await Promise.all(this.loads.map((load) => load.stop()));
    this.loads.forEach((load, i) => load.start(perSecond[i]!));
  }

  /** Stops the load during an action that has clients of its own. */
  async withoutLoad(action: () => Promise<void>): Promise<void> {
    await Promise.all(this.loads.map((load) => load.stop()));
    await action().finally(() => this.loads.forEach((load) => load.start(REQUESTS_PER_SECOND)));
  }

  /** Keeps codfw from delivering hints during an action. After a real outage, their delivery takes minutes or hours. */
  async withoutHints(action: () => Promise<void>): Promise<void> {
    for (const node of this.codfw) await this.cluster.nodetool(node, 'pausehandoff');
    try {
      await action();
    } finally {
      for (const node of this.codfw) await this.cluster.nodetool(node, 'resumehandoff');
    }
  }

  settingsIn(datacenter: Datacenter, cassandra: object = {}): Record<string, unknown> {
    return {
      namespaces: this.namespaces,
      cassandra: {
        hosts: this[datacenter].map((node) => node.address),
        keyspace: KEYSPACE,
        local_dc: datacenter,
        authentication: SERVICE_ROLE,
        ...cassandra,
      },
    };
  }

  private poolIn(datacenter: Datacenter): ServicePool {
    return new ServicePool(() => this.settingsIn(datacenter));
  }
}
