import { randomBytes } from 'node:crypto';
import { MissingPrerequisite } from '../system/prerequisites.js';
import { CQL_PORT } from './addresses.js';
import { CassandraCluster, createSessionTables, type MetadataOption } from './cluster.js';
import { withClient } from './node-client.js';
import { CLASS_ARCHIVE } from './jvm.js';
import { installOnce } from '../system/install-once.js';

const DATACENTER = 'eqiad';
const NO_LOGIN = { authentication: false };

/** The cluster that all suites of a test run share. */
export interface SharedCassandra {
  hosts: string[];
  port: number;
  datacenter: string;
}

export interface TestKeyspace {
  name: string;
  drop(): Promise<void>;
}

export function sharedCassandra(): SharedCassandra {
  const { KASK_TEST_CASSANDRA, KASK_TEST_CASSANDRA_PORT, KASK_TEST_CASSANDRA_DATACENTER } = process.env;
  if (!KASK_TEST_CASSANDRA || !KASK_TEST_CASSANDRA_DATACENTER)
    throw new Error('This suite needs a Jest project with global-setup.ts, which starts Cassandra');
  return {
    hosts: KASK_TEST_CASSANDRA.split(','),
    port: Number(KASK_TEST_CASSANDRA_PORT),
    datacenter: KASK_TEST_CASSANDRA_DATACENTER,
  };
}

/** Creates a keyspace with empty tables of sessions, and the metadata table. */
export async function uniqueKeyspace(tables = ['values'], options?: MetadataOption): Promise<TestKeyspace> {
  const { hosts, port } = sharedCassandra();
  const host = hosts[0] as string;
  const name = `kask_${randomBytes(6).toString('hex')}`;
  await withClient(
    host,
    NO_LOGIN,
    (client) => createSessionTables(client, name, { tables, ...options }),
    port,
  );
  const drop = () => withClient(host, NO_LOGIN, (client) => client.execute(`DROP KEYSPACE ${name}`), port);
  return { name, drop: async () => void (await drop()) };
}

let started: CassandraCluster | undefined;

/**
 * Starts one node, or uses the cluster in KASK_TEST_CASSANDRA (`host[,host]`), which must not require a
 * login.
 */
export async function provideCassandra(environment: NodeJS.ProcessEnv): Promise<void> {
  environment.KASK_TEST_CASSANDRA_PORT ??= String(CQL_PORT);
  if (environment.KASK_TEST_CASSANDRA) {
    environment.KASK_TEST_CASSANDRA_DATACENTER = await findDatacenter(environment);
    return;
  }
  // Runs with another release start too few nodes to gain from an archive.
  if (!environment.KASK_TEST_CASSANDRA_VERSION) await installOnce(CLASS_ARCHIVE, archiveClasses);
  started = await CassandraCluster.start({ datacenters: { [DATACENTER]: 1 } });
  environment.KASK_TEST_CASSANDRA = started.contactPoints.join(',');
  environment.KASK_TEST_CASSANDRA_DATACENTER = DATACENTER;
}

/** Stops the cluster if this run has started it. */
export async function releaseCassandra(environment: NodeJS.ProcessEnv): Promise<void> {
  if (!started) return;
  await started.stop();
  started = undefined;
  // In watch mode the next run would look for the stopped cluster.
  delete environment.KASK_TEST_CASSANDRA;
}

async function findDatacenter({ KASK_TEST_CASSANDRA, KASK_TEST_CASSANDRA_PORT }: NodeJS.ProcessEnv) {
  const host = KASK_TEST_CASSANDRA?.split(',')[0] ?? '';
  const port = Number(KASK_TEST_CASSANDRA_PORT);
  const statement = 'SELECT data_center FROM system.local';
  try {
    const rows = await withClient(host, NO_LOGIN, (client) => client.execute(statement), port);
    return rows.first().data_center as string;
  } catch (error) {
    const [reason] = String(error).split('\n');
    throw new MissingPrerequisite(`Cannot connect to ${host}:${port} in KASK_TEST_CASSANDRA: ${reason}`);
  }
}

async function archiveClasses(directory: string): Promise<void> {
  const jvm = [`-XX:ArchiveClassesAtExit=${directory}/node.jsa`];
  const cluster = await CassandraCluster.start({ datacenters: { [DATACENTER]: 1 }, jvm });
  await cluster.terminate(cluster.nodes[0]!);
  await cluster.stop();
}
