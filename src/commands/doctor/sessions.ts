import { randomUUID } from 'node:crypto';
import { tablesOf } from '../../config/namespaces/namespaces.js';
import type { Settings } from '../../config/settings.js';
import { explain, toStorageError } from '../../modules/storage/cassandra/cassandra-errors.js';
import type { ClusterClient } from '../../modules/storage/cassandra/connection/cluster-client.js';
import { withOperatorClient } from '../../modules/storage/cassandra/connection/operator-client.js';
import { Coordinators } from '../../modules/storage/cassandra/coordinators/coordinators.js';
import { isSessionTable } from '../../modules/storage/cassandra/session-table.js';
import {
  parseTable,
  qualified,
  statementsFor,
  type TableName,
  type TableStatements,
} from '../../modules/storage/cassandra/statements.js';
import { StorageError } from '../../modules/storage/storage-error.js';
import { storageTimeoutMs } from '../../modules/storage/storage-timeout.js';
import { connectionFix } from '../connection-fix.js';
import { fail, type CheckResult, ok, warn } from '../terminal.js';
import { describeTables } from '../schema-checks.js';
import { type Cluster, datacentersWithSessions } from './cluster.js';

/** The key of the test row is one byte longer than a session key can be, so that no client can access that row. */
const KEY_BYTES = 1_025;
/** The test row expires after this time, so that it does not stay in the table if its delete fails. */
const TTL_SECONDS = 60;
/** How often each statement is executed. The median duration is reported, because the first attempt is slow. */
const ATTEMPTS = 5;

/** The statements of sessions, and durations above which users notice them. */
const OPERATIONS = [
  { what: 'write at LOCAL_QUORUM', statement: 'set', permission: 'MODIFY', slowMs: 100 },
  { what: 'read at LOCAL_QUORUM', statement: 'get', permission: 'SELECT', slowMs: 20 },
  { what: 'delete at EACH_QUORUM', statement: 'delete', permission: 'MODIFY', slowMs: 500 },
] as const;

type Operation = (typeof OPERATIONS)[number];

interface Table extends TableName {
  statements: TableStatements;
}

/** Writes, reads and deletes a row in each table of sessions, in the same way as the service. Also tries the fallback. */
export async function checkSessions(settings: Settings, cluster: Promise<Cluster>): Promise<CheckResult[]> {
  const { cassandra } = settings;
  const { schema } = await cluster;
  const hasDatacenter = schema?.nodes.some(
    ({ datacenter }) => datacenter === (cassandra.local_dc ?? datacenter),
  );
  const tables = tablesOf(settings)
    .map((name) => ({ ...parseTable(name), statements: statementsFor(name) }))
    .filter((name) => isSessionTable(schema?.tables.get(qualified(name))?.columns ?? []));
  if (!schema || !hasDatacenter || tables.length === 0) return [];
  try {
    return await withOperatorClient(cassandra, 'reading', async ({ client }) => {
      const trialIn = (datacenter: string) => newTrial(client, { datacenter, table: tables[0]!, settings });
      const local = trialIn(client.datacenter);
      const results: CheckResult[] = [];
      for (const operation of OPERATIONS) results.push(...(await tryOperation(operation, tables, local)));
      const remotes = datacentersWithSessions(schema).filter((each) => each !== client.datacenter);
      const fallbacks = remotes.map((datacenter) => tryFallback(datacenter, tables, trialIn(datacenter)));
      return [...results, ...(await Promise.all(fallbacks))];
    });
  } catch (error) {
    return [fail('sessions', explain(error), connectionFix(error, cassandra))];
  }
}

interface Trial {
  coordinators: Coordinators;
  key: string;
  settings: Settings;
}

function newTrial(
  client: ClusterClient,
  { datacenter, table, settings }: { datacenter: string; table: Table; settings: Settings },
): Trial {
  const key = `kask:doctor:${randomUUID()}`.padEnd(KEY_BYTES, '.');
  const coordinators = new Coordinators(client, {
    datacenter,
    probe: { statement: table.statements.get, key, values: [key] },
    isMember: (host) => client.isMember(host),
    convertError: toStorageError,
  });
  return { coordinators, key, settings };
}

/** Reads from each table in a remote datacenter, as the service would while the local one is down. */
async function tryFallback(datacenter: string, tables: readonly Table[], trial: Trial): Promise<CheckResult> {
  const what = `fallback to ${datacenter}`;
  if (!trial.settings.cassandra.remote_fallback) return ok(what, 'turned off by cassandra.remote_fallback');
  try {
    const durations = await Promise.all(tables.map((table) => measure({ statement: 'get' }, table, trial)));
    return ok(what, `a read at LOCAL_QUORUM takes ${Math.max(...durations).toFixed(1)} ms`);
  } catch (error) {
    const fix =
      'see the findings about its nodes and its replication, or set cassandra.remote_fallback: false';
    return warn(what, `would not work: ${explainStatementError(error)}`, fix);
  }
}

/** Returns a result for each reason why the operation fails, and one for all tables with which it succeeds. */
async function tryOperation(
  operation: Operation,
  tables: readonly Table[],
  trial: Trial,
): Promise<CheckResult[]> {
  const { what, slowMs } = operation;
  const outcomes = await Promise.allSettled(tables.map((table) => measure(operation, table, trial)));
  const errors = outcomes.map((each): unknown => (each.status === 'rejected' ? each.reason : undefined));
  const byReason = new Map(errors.filter(Boolean).map((error) => [explainStatementError(error), error]));
  const results = [...byReason].map(([reason, error]) => {
    const failed = tables.filter((_table, i) => errors[i] && explainStatementError(errors[i]) === reason);
    const fix = fixOf(error, failed, { operation, settings: trial.settings });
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
 * If Cassandra does not accept a statement, the service only advises to run `kask doctor`, so this function returns the node's
 * own message. That is safe here, because the key of the test row belongs to no session.
 */
function explainStatementError(error: unknown): string {
  const isNotAccepted = error instanceof StorageError && error.code === 'invalid_statement';
  return explain(isNotAccepted ? error.cause : error);
}

function fixOf(
  error: unknown,
  tables: readonly Table[],
  { operation, settings }: { operation: Operation; settings: Settings },
): string {
  const code = error instanceof StorageError ? error.code : undefined;
  if (code === 'forbidden_consistency')
    return 'remove it from write_consistency_levels_disallowed or read_consistency_levels_disallowed in cassandra.yaml';
  if (code !== 'missing_grant') return 'see the findings about nodes, and nodetool status in each datacenter';
  const role = settings.cassandra.authentication?.username ?? '…';
  return tables
    .map((table) => `GRANT ${operation.permission} ON TABLE ${qualified(table)} TO ${role};`)
    .join(' ');
}

/** Returns the median duration in milliseconds. */
async function measure(
  { statement }: Pick<Operation, 'statement'>,
  { statements }: Table,
  { coordinators, key, settings }: Trial,
): Promise<number> {
  const values = statement === 'set' ? [key, Buffer.from('kask doctor'), TTL_SECONDS] : [key];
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
