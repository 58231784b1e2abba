import type { Client, Host } from 'cassandra-driver';
import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import { listTables } from '../../config/namespaces/namespaces.js';
import type { Settings } from '../../config/settings.js';
import { isMissingGrant } from '../../modules/storage/cassandra/errors/classification.js';
import {
  measureClockOffset,
  clockState,
  describeOffset,
  medianOffset,
} from '../../modules/storage/cassandra/cluster-clock.service.js';
import { listDatacenters } from '../../modules/storage/cassandra/connection/local-datacenter.js';
import {
  type OperatorCluster,
  withOperatorClient,
} from '../../modules/storage/cassandra/connection/operator-client.js';
import {
  deriveClusterFacts,
  hasReplicasIn,
  type LiveKeyspace,
  type LiveSchema,
  readKeyspace,
  readLiveSchema,
} from '../../modules/storage/cassandra/schema/live-schema.js';
import { checkSchema } from '../../modules/storage/cassandra/schema/schema-checks.js';
import { sessionSchemas } from '../../modules/storage/cassandra/schema/session-schema.js';
import { parseTable } from '../../modules/storage/cassandra/statements/statements.js';
import { withTimeout } from '../../modules/storage/storage-timeout.js';
import { ignoredAddressWarning } from '../cassandra-error.js';

/** Time limit for connecting to the cluster and reading its whole state. */
const READ_TIMEOUT_MS = 10_000;
/** Time limit for one query about the clock or the settings of a node. */
const NODE_TIMEOUT_MS = 2_000;
/**
 * How often the clock of each node is read. The first reading is slow, because its code is not compiled yet.
 */
const CLOCK_READINGS = 3;
/**
 * Stands for a setting that the role may not read. Doctor advises no GRANT, because `system_views.settings`
 * of Cassandra 4.1 shows the passwords of the node's key stores.
 */
const NOT_PERMITTED = 'not permitted';

/** The state of the cluster for several checks, or the error that prevents reading it. */
export interface ClusterState extends Partial<Omit<OperatorCluster, 'client'>> {
  schema?: LiveSchema;
  /** The keyspace with the roles and permissions; missing if Kask connects without a password. */
  systemAuth?: LiveKeyspace;
  /** How far our clock is ahead of the nodes in our datacenter; missing if no node answered quickly. */
  offsetMs?: number;
  /** `commitlog_sync` of each node in our datacenter; undefined if the node has not answered. */
  commitLogSyncs?: (string | undefined)[];
  error?: unknown;
}

/**
 * Reads the state of the cluster once for all checks. A failure or timeout is returned in `error`, not
 * thrown.
 */
export async function readCluster(settings: Settings): Promise<ClusterState> {
  const { cassandra } = settings;
  const { local_dc } = cassandra;
  const tables = listTables(settings).map(parseTable);
  const read = withOperatorClient(cassandra, 'reading', async ({ client, ...cluster }) => {
    const hosts = client.members().filter((host) => !local_dc || host.datacenter === local_dc);
    const offsets = await Promise.all(hosts.map((host) => measureNodeClock(client, host)));
    const commitLogSyncs = await Promise.all(hosts.map((host) => readCommitLogSync(client, host)));
    const schema = await readLiveSchema(client, tables);
    const systemAuth = cassandra.authentication && (await readKeyspace(client, 'system_auth'));
    return { ...cluster, schema, systemAuth, offsetMs: medianOffset(offsets), commitLogSyncs };
  });
  const reason = `no answer within ${READ_TIMEOUT_MS / 1000} s`;
  return withTimeout<ClusterState>(read, READ_TIMEOUT_MS, reason).catch((error: unknown) => ({ error }));
}

async function measureNodeClock(client: Client, host: Host): Promise<number | undefined> {
  const query = async (cql: string) =>
    (await client.execute(cql, [], { host, readTimeout: NODE_TIMEOUT_MS })).first();
  let offset: number | undefined;
  for (let i = 0; i < CLOCK_READINGS; i++) offset = (await measureClockOffset(query)) ?? offset;
  return offset;
}

async function readCommitLogSync(client: Client, host: Host): Promise<string | undefined> {
  const cql = "SELECT value FROM system_views.settings WHERE name = 'commitlog_sync'";
  return client.execute(cql, [], { host, readTimeout: NODE_TIMEOUT_MS }).then(
    ({ rows }) => rows[0]?.value as string | undefined,
    (error: unknown) => (isMissingGrant(error) ? NOT_PERMITTED : undefined),
  );
}

/**
 * Reports a missing `cassandra.cluster_name`, contact points that are all in one datacenter, and addresses
 * that Kask ignores. `checkNodes` reports a cluster that cannot be read.
 */
export async function checkCluster(
  { cassandra }: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { error, name = '', ignored = [] } = await cluster;
  if (error !== undefined) return [];
  const what = 'cassandra.cluster_name';
  const fix = `set cluster_name: ${JSON.stringify(name)}`;
  const isSet = cassandra.cluster_name !== undefined;
  const result = isSet
    ? ok(what, name)
    : warn(what, 'not set: a new process takes the cluster that answers first', fix);
  return [result, ...checkHosts(cassandra, await cluster), ...ignored.map(ignoredAddressWarning)];
}

/**
 * Returns the datacenters that have replicas of sessions. The service ignores other datacenters too, such as
 * one for analytics.
 */
export function datacentersWithSessions({ nodes, keyspaces }: LiveSchema): string[] {
  // `schema apply` will create replicas in every datacenter.
  if (keyspaces.size === 0) return listDatacenters(nodes);
  return listDatacenters(nodes).filter((datacenter) =>
    [...keyspaces.values()].some((keyspace) => hasReplicasIn(keyspace, datacenter)),
  );
}

/**
 * Warns if all of `cassandra.hosts` are in one datacenter. A new process knows only these nodes, so it cannot
 * serve while that datacenter is down.
 */
function checkHosts(
  cassandra: Settings['cassandra'],
  { schema, contactDatacenters = [] }: ClusterState,
): CheckResult[] {
  if (!cassandra.remote_fallback || !schema) return [];
  const [listed] = contactDatacenters;
  const others = datacentersWithSessions(schema).filter((each) => each !== listed);
  if (contactDatacenters.length > 1 || others.length === 0) return [];
  const found = `all are in ${listed}: a process that starts while ${listed} is down cannot serve`;
  return [warn('cassandra.hosts', found, `append a node of ${others.join(' or ')}`)];
}

/**
 * Reports the results of `kask schema check`, with all findings about table options merged into one warning.
 */
export async function summarizeSchema(
  settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { schema: live } = await cluster;
  if (!live) return [];
  const schemas = sessionSchemas(settings, deriveClusterFacts(live.nodes));
  const results = checkSchema(live, schemas, settings.cassandra.local_dc);
  const options = results.filter(({ code }) => code === 'table_option');
  if (options.length === 0) return results;
  const names = new Set(options.map(({ what }) => what));
  const found = `not as recommended: ${[...names].join(', ')}`;
  return [
    ...results.filter((result) => !options.includes(result)),
    warn('table options', found, 'run kask schema check for the statements'),
  ];
}

/** Compares the clock of this machine with those of the local nodes, by the thresholds of the service. */
export async function checkClock(
  _settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { schema, offsetMs } = await cluster;
  if (!schema) return [];
  if (offsetMs === undefined) return [warn('clock', 'no node answered quickly enough to compare')];
  const found = describeOffset(offsetMs);
  const state = clockState(offsetMs);
  if (state === 'ok') return [ok('clock', found)];
  const fix = 'synchronize the clock of this machine (see chronyc tracking), or those of the nodes';
  return [(state === 'warning' ? warn : fail)('clock', found, fix)];
}

/**
 * Warns unless all local nodes sync their commit log before they acknowledge a write. With `commitlog_sync:
 * periodic`, a node that crashes loses its last deletes.
 */
export async function checkCommitLog(
  _settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { commitLogSyncs: modes = [] } = await cluster;
  if (modes.length === 0) return [];
  if (modes.includes(NOT_PERMITTED))
    return [
      ok('commit log', 'not checked: to check commitlog_sync, run doctor with the role of an administrator'),
    ];
  if (modes.every((mode) => mode === 'batch' || mode === 'group'))
    return [ok('commit log', 'logouts are on disk when they are acknowledged')];
  const found = modes.includes('periodic')
    ? 'commitlog_sync is periodic'
    : 'commitlog_sync cannot be read, and its default is periodic';
  const fix =
    'after a crash of several nodes, run nodetool repair before clients return; or set commitlog_sync: batch';
  return [warn('commit log', `${found}: a node that crashes forgets its last logouts`, fix)];
}
