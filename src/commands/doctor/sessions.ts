import { randomBytes, randomUUID } from 'node:crypto';
import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import { listTables, resolveNamespaces } from '../../config/namespaces/namespaces.js';
import type { Settings } from '../../config/settings.js';
import { toStorageError } from '../../modules/storage/cassandra/errors/classification.js';
import { explain } from '../../modules/storage/cassandra/errors/node-errors.js';
import type { ClusterClient } from '../../modules/storage/cassandra/connection/cluster-client.js';
import { withOperatorClient } from '../../modules/storage/cassandra/connection/operator-client.js';
import { Coordinators } from '../../modules/storage/cassandra/coordinators/coordinators.js';
import { describeTables } from '../../modules/storage/cassandra/schema/schema-checks.js';
import { isSessionTable } from '../../modules/storage/cassandra/statements/session-table.js';
import {
  parseTable,
  qualified,
  quoted,
  statementsFor,
  type TableName,
  type TableStatements,
} from '../../modules/storage/cassandra/statements/statements.js';
import { UNUSED_KEY } from '../../modules/storage/session.store.js';
import { describeCheckError, StorageError } from '../../modules/storage/storage-error.js';
import { storageTimeoutMs } from '../../modules/storage/storage-timeout.js';
import { connectionFix } from '../../modules/storage/cassandra/errors/advice.js';
import { type ClusterState, datacentersWithSessions } from './cluster.js';

/**
 * Size of the test row's key: one byte more than a session key can have, so that no client can access the
 * row.
 */
const KEY_BYTES = 1_025;
/** TTL of the test row, so that the row does not stay in the table if its delete fails. */
const TTL_SECONDS = 60;
/**
 * How often each statement is executed. The median duration is reported, because the first attempt is slow.
 */
const ATTEMPTS = 5;
const SMALL_VALUE = Buffer.from('kask doctor');
/** This size fills a packet of the largest size, even in a network with jumbo frames of 9,000 bytes. */
const LARGE_VALUE_BYTES = 10_000;
const CHECK_MTU =
  'small values work, so the network may drop large packets: check the MTU of the path to the nodes, and between them';
const CHECK_READ_SIZE =
  'raise local_read_size_fail_threshold and coordinator_read_size_fail_threshold in cassandra.yaml, or see the logs of the nodes';
const SEE_REASONS = 'see docs/run/cassandra.md#what-failures-look-like';

/**
 * The operations that are tried, in this order. A duration above `slowMs` is a warning, because users notice
 * it.
 */
const OPERATIONS = [
  { what: 'write at LOCAL_QUORUM', statement: 'set', permission: 'MODIFY', slowMs: 100 },
  { what: 'read at LOCAL_QUORUM', statement: 'get', permission: 'SELECT', slowMs: 20 },
  { what: 'delete at EACH_QUORUM', statement: 'delete', permission: 'MODIFY', slowMs: 500 },
] as const;

/** The second read, which the service sends only if several datacenters have sessions. */
const SECOND_READ = {
  what: 'read at EACH_QUORUM',
  statement: 'getEverywhere',
  permission: 'SELECT',
  slowMs: 500,
} as const;

type TrialOperation = (typeof OPERATIONS)[number] | typeof SECOND_READ;

interface Table extends TableName {
  statements: TableStatements;
}

/**
 * Writes, reads and deletes a row in each table of sessions, in the same way as the service. Also tries the
 * fallback, and a large value. That value comes last, because a lost packet blocks its connection.
 */
export async function checkSessions(
  settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { cassandra } = settings;
  const { schema } = await cluster;
  const hasDatacenter = schema?.nodes.some(
    ({ datacenter }) => datacenter === (cassandra.local_dc ?? datacenter),
  );
  const tables = listTables(settings)
    .map((name) => ({ ...parseTable(name), statements: statementsFor(name) }))
    .filter((name) => isSessionTable(schema?.tables.get(qualified(name))?.columns ?? []));
  if (!schema || !hasDatacenter || tables.length === 0) return [];
  try {
    return await withOperatorClient(cassandra, 'reading', async ({ client }) => {
      const trialIn = (datacenter: string) =>
        createTrial(client, { datacenter, table: tables[0]!, settings });
      const local = trialIn(client.datacenter);
      const results: CheckResult[] = [];
      for (const operation of OPERATIONS) results.push(...(await tryOperation(operation, tables, local)));
      const remotes = datacentersWithSessions(schema).filter((each) => each !== client.datacenter);
      const fallbacks = await Promise.all(remotes.map((each) => tryFallback(tables, trialIn(each))));
      if (results.some(({ verdict }) => verdict === 'fail')) return [...results, ...fallbacks];
      if (remotes.length > 0 && cassandra.remote_fallback)
        results.push(...(await tryOperation(SECOND_READ, tables, local)));
      const usable = remotes.filter((_, i) => cassandra.remote_fallback && fallbacks[i]?.verdict === 'ok');
      const large = await Promise.all([
        tryLargeValue(tables[0]!, trialIn(client.datacenter), fail),
        ...usable.map((each) => tryLargeValue(tables[0]!, trialIn(each), warn)),
      ]);
      return [...results, ...fallbacks, ...large];
    });
  } catch (error) {
    return [fail('sessions', explain(error), connectionFix(error, cassandra))];
  }
}

/** The key of a test row, and the coordinators in one datacenter through which the row is accessed. */
interface Trial {
  datacenter: string;
  coordinators: Coordinators;
  key: string;
  settings: Settings;
}

function createTrial(
  client: ClusterClient,
  { datacenter, table, settings }: { datacenter: string; table: Table; settings: Settings },
): Trial {
  const key = `${UNUSED_KEY}:doctor:${randomUUID()}`.padEnd(KEY_BYTES, '.');
  const coordinators = new Coordinators(client, {
    isAtLimit: () => false,
    datacenter,
    recoveryRead: { statement: table.statements.get, key, values: [key] },
    isMember: (host) => client.isMember(host),
    convertError: toStorageError,
  });
  return { datacenter, coordinators, key, settings };
}

/** Reads from each table in a remote datacenter, as the service would while the local one is down. */
async function tryFallback(tables: readonly Table[], trial: Trial): Promise<CheckResult> {
  const what = `fallback to ${trial.datacenter}`;
  if (!trial.settings.cassandra.remote_fallback) return ok(what, 'turned off by cassandra.remote_fallback');
  try {
    const durations = await Promise.all(tables.map((table) => measure({ statement: 'get' }, table, trial)));
    return ok(what, `a read at LOCAL_QUORUM takes ${Math.max(...durations).toFixed(1)} ms`);
  } catch (error) {
    return warn(what, `would not work: ${describeError(error)}`, SEE_REASONS);
  }
}

/**
 * Writes, reads and deletes a large value, but no larger one than a client may store. The value is random,
 * because the nodes may compress what they send to each other. `report` gives a failure its verdict.
 */
async function tryLargeValue(table: Table, trial: Trial, report: typeof warn): Promise<CheckResult> {
  const limits = resolveNamespaces(trial.settings).map(({ max_value_bytes }) => max_value_bytes);
  const value = randomBytes(Math.min(LARGE_VALUE_BYTES, Math.max(...limits)));
  const what = `value of ${value.length} bytes in ${trial.datacenter}`;
  try {
    await measure({ statement: 'set', value }, table, trial);
    await measure({ statement: 'get' }, table, trial);
    await measure({ statement: 'delete' }, table, trial);
    return ok(what, 'written and read');
  } catch (error) {
    const found = describeError(error);
    if (found.startsWith('a replica failed while reading')) return report(what, found, CHECK_READ_SIZE);
    const isRefused = error instanceof StorageError && error.kind === 'too_large';
    return report(what, found, isRefused ? 'raise the limit in cassandra.yaml' : CHECK_MTU);
  }
}

/**
 * Returns a result for each reason why the operation fails, and one for all tables with which it succeeds.
 */
async function tryOperation(
  operation: TrialOperation,
  tables: readonly Table[],
  trial: Trial,
): Promise<CheckResult[]> {
  const { what, slowMs } = operation;
  const outcomes = await Promise.allSettled(tables.map((table) => measure(operation, table, trial)));
  const reasons = outcomes.map((each) =>
    each.status === 'rejected' ? describeError(each.reason) : undefined,
  );
  const results = [...new Set(reasons.filter((each) => each !== undefined))].map((reason) => {
    const failed = tables.filter((_table, i) => reasons[i] === reason);
    const fix = suggestFix(reason, failed, { operation, settings: trial.settings });
    return fail(what + describeTables(failed, tables), reason, fix);
  });
  const durations = outcomes.flatMap((each) => (each.status === 'fulfilled' ? each.value : []));
  if (durations.length === 0) return results;
  const slowest = Math.max(...durations);
  const found = `${slowest.toFixed(1)} ms`;
  const fix = 'check the load of the nodes, their disks, and the network to them';
  return [...results, slowest <= slowMs ? ok(what, found) : warn(what, found, fix)];
}

/**
 * Includes the whole message of Cassandra. That is safe, because the key of the test row belongs to no
 * session.
 */
function describeError(error: unknown): string {
  return error instanceof StorageError ? describeCheckError(error) : explain(error);
}

/**
 * Returns the advice for a failed operation. It is chosen by Cassandra's message, because each error code has
 * several causes.
 */
function suggestFix(
  found: string,
  tables: readonly Table[],
  { operation, settings }: { operation: TrialOperation; settings: Settings },
): string {
  const guardrail = /Guardrail (\w+) violated/.exec(found)?.[1];
  if (guardrail === 'replica_disk_usage')
    return 'free disk space on each node with DISK_USAGE FULL in nodetool gossipinfo; it may be in another datacenter';
  if (guardrail?.endsWith('_consistency_levels'))
    return `remove the level from ${guardrail}_disallowed in cassandra.yaml`;
  if (!/has no \w+ permission/.test(found)) return SEE_REASONS;
  const role = settings.cassandra.authentication?.username ?? '…';
  return tables
    .map((table) => `GRANT ${operation.permission} ON TABLE ${qualified(table)} TO ${quoted(role)};`)
    .join(' ');
}

/** Executes a statement ATTEMPTS times, and returns the median duration in milliseconds. */
async function measure(
  { statement, value = SMALL_VALUE }: { statement: TrialOperation['statement']; value?: Buffer },
  { statements }: Table,
  { datacenter, coordinators, key, settings }: Trial,
): Promise<number> {
  if (coordinators.availableHosts().length === 0) throw new Error(`no node in ${datacenter} can be reached`);
  const values = statement === 'set' ? [key, value, TTL_SECONDS] : [key];
  const timeoutMs = storageTimeoutMs(settings);
  const durations: number[] = [];
  while (durations.length < ATTEMPTS) {
    const startedAt = performance.now();
    const request = { statement: statements[statement], key, values, timestamp: Date.now() * 1000 };
    await coordinators.execute(request, startedAt + timeoutMs);
    durations.push(performance.now() - startedAt);
  }
  return durations.sort((a, b) => a - b)[Math.floor(ATTEMPTS / 2)] as number;
}
