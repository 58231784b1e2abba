// Measures what the timestamps of renewals and final deletes cost Cassandra: bytes on disk, files that are
// kept although they have expired, and files for each read. One node gets the same sessions in a table for
// each scheme of timestamps, with the recommended options. A day is scaled to three minutes.
// In the end the load stops, except for the lasting sessions, until all other sessions may be purged.
// Usage: npx tsx bench/cassandra-files.ts [--minutes N]
import { randomBytes, randomInt } from 'node:crypto';
import { globSync, statSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, types } from 'cassandra-driver';
import { program } from 'commander';
import { Settings } from '../src/config/settings.js';
import {
  buildCreateStatements,
  sessionSchemas,
} from '../src/modules/storage/cassandra/schema/session-schema.js';
import { CLOSED_SECONDS } from '../src/modules/storage/session.store.js';
import { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { CASSANDRA_VERSION } from '../test/harness/cassandra/jars.js';
import { withClient } from '../test/harness/cassandra/node-client.js';
import { table } from './report.js';

/** The TTL and `gc_grace_seconds`, which stand for a day. */
const DAY_SECONDS = 180;
const SCALE = DAY_SECONDS / 86_400;
const LIVE_SESSIONS = 100_000;
/** Sessions whose users never leave. Their renewals put an old timestamp into every file. */
const LASTING_SESSIONS = 1_000;
const WRITES = 5;
/** The time between two writes of a session. */
const PAUSE_SECONDS = 30;
/** Every tenth session ends with a logout, instead of its last write. */
const LOGOUT_EVERY = 10;
const VALUE_BYTES = 500;
/** The bytes of a row beside its value, as in docs/run/capacity.md. */
const ROW_BYTES = 130;
const BATCH_ROWS = 100;
const SCHEMES = ['plain', 'renewals', 'final_deletes'] as const;
type Scheme = (typeof SCHEMES)[number];

const { minutes } = program
  .option('--minutes <n>', 'the duration of the load, of which the first eight do not count', Number, 16)
  .parse()
  .opts<{ minutes: number }>();
const activeSeconds = (WRITES - 1) * PAUSE_SECONDS;
const keptSeconds = 2 * DAY_SECONDS;
const loadSeconds = minutes * 60;
const totalSeconds = loadSeconds + keptSeconds + DAY_SECONDS / 2;
const newPerSecond = Math.round(
  (LIVE_SESSIONS - LASTING_SESSIONS) / (activeSeconds + DAY_SECONDS * (1 - 1 / LOGOUT_EVERY)),
);

interface Write {
  key: string;
  /** The second of the run in which the session was created. */
  created: number;
  isLogout?: boolean;
  isLasting?: boolean;
}

interface Samples {
  scheme: Scheme;
  bytes: number[];
  /** The ids of traces. */
  reads: string[];
}

const cluster = await CassandraCluster.start({
  datacenters: { eqiad: 1 },
  jvm: ['-Xmx1g', '-XX:TieredStopAtLevel=4'],
  yaml: {
    concurrent_compactors: SCHEMES.length,
    read_request_timeout: '30s',
    write_request_timeout: '30s',
    batch_size_warn_threshold: '1MiB',
    batch_size_fail_threshold: '1MiB',
    unlogged_batch_across_partitions_warn_threshold: BATCH_ROWS,
  },
});
try {
  await withClient(cluster.contactPoints[0]!, { authentication: false }, compare);
} finally {
  await cluster.stop();
}

async function compare(client: Client): Promise<void> {
  await createTables(client);
  const samples = SCHEMES.map((scheme): Samples => ({ scheme, bytes: [], reads: [] }));
  const start = Date.now();
  let maxLateMs = 0;
  for (let second = 0; second < totalSeconds; second++) {
    const lateMs = Date.now() - start - second * 1_000;
    maxLateMs = Math.max(maxLateMs, lateMs);
    if (lateMs < 0) await sleep(-lateMs);
    if (second % 60 === 0)
      console.error(`minute ${second / 60} of ${totalSeconds / 60}, ${Math.max(lateMs, 0)} ms late`);
    const due = writesIn(second).filter(({ isLasting }) => isLasting || second < loadSeconds);
    const work = SCHEMES.map((scheme) => send(client, scheme, { due, second, start }));
    if (second > activeSeconds + keptSeconds && second < loadSeconds)
      work.push(...sample(client, samples, second));
    await Promise.all(work);
  }
  const left = new Map(SCHEMES.map((scheme) => [scheme, diskBytes(scheme)]));
  const live = LIVE_SESSIONS * (VALUE_BYTES + ROW_BYTES);
  const lines: string[][] = [];
  for (const { scheme, bytes, reads } of samples) {
    const files: number[] = [];
    for (let i = 0; i < reads.length; i += BATCH_ROWS)
      files.push(...(await Promise.all(reads.slice(i, i + BATCH_ROWS).map((id) => countFiles(client, id)))));
    const disk = [mean(bytes), Math.max(...bytes), left.get(scheme)!];
    const shares = disk.map((each) => (each / live).toFixed(2));
    lines.push([scheme, ...shares, mean(files).toFixed(2), String(Math.max(...files))]);
  }
  console.log(`Cassandra ${CASSANDRA_VERSION}. Sizes are multiples of the live data, ${live / 1e6} MB.`);
  console.log(table(['Timestamps', 'Disk', 'peak', 'after the load', 'Files a read', 'most'], lines));
  console.log(`The load was up to ${Math.round(maxLateMs / 1_000)} s late.`);
}

/** Measures the files of each table, and reads some sessions just before their next write, as requests do. */
function sample(client: Client, samples: Samples[], second: number): Promise<void>[] {
  const stored = writesIn(second + 1).filter(({ created }) => created < second);
  const keys = Array.from({ length: 3 }, () => stored[randomInt(stored.length)]!.key);
  return samples.map(async ({ scheme, bytes, reads }) => {
    bytes.push(diskBytes(scheme));
    reads.push(...(await Promise.all(keys.map((key) => traceRead(client, scheme, key)))));
  });
}

/** The keyspace has no commit log, which only slows the load. */
async function createTables(client: Client): Promise<void> {
  const [schema] = sessionSchemas(new Settings(), { replicas: { eqiad: 1 }, release: CASSANDRA_VERSION });
  for (const scheme of SCHEMES) {
    const create = buildCreateStatements({ ...schema!, keyspace: 'bench', table: scheme });
    await client.execute(`${create.keyspace} AND durable_writes = false`);
    await client.execute(create.table.replace("'600'", `'${Math.ceil(600 * SCALE)}'`));
    await client.execute(`ALTER TABLE bench.${scheme} WITH gc_grace_seconds = ${DAY_SECONDS}`);
  }
}

function writesIn(second: number): Write[] {
  const due: Write[] = [];
  const keyOf = (name: string) => `enwiki:MWSession:${name.padStart(32, '0')}`;
  for (let step = 0, created = second; step < WRITES && created >= 0; step++, created -= PAUSE_SECONDS)
    for (let i = 0; i < newPerSecond; i++) {
      const isLogout = step === WRITES - 1 && i % LOGOUT_EVERY === 0;
      due.push({ key: keyOf(`${created}-${i}`), created, isLogout });
    }
  const created = second % PAUSE_SECONDS;
  for (let i = created; i < LASTING_SESSIONS; i += PAUSE_SECONDS)
    due.push({ key: keyOf(`l${i}`), created, isLasting: true });
  return due;
}

/** Sends batches, so that two cores suffice. A renewal adds microseconds to the time of the first write. */
async function send(
  client: Client,
  scheme: Scheme,
  { due, second, start }: { due: Write[]; second: number; start: number },
): Promise<void> {
  const timeOf = (seconds: number) => (start + seconds * 1_000) * 1_000;
  const insert = `INSERT INTO bench.${scheme} (key, value) VALUES (?, ?) USING TTL ${DAY_SECONDS} AND TIMESTAMP ?`;
  const remove = `DELETE FROM bench.${scheme} USING TIMESTAMP ? WHERE key = ?`;
  const values = randomBytes(due.length * VALUE_BYTES);
  const statements = due.map(({ key, created, isLogout }, i) => {
    const ahead = scheme === 'final_deletes' ? Math.round(CLOSED_SECONDS * SCALE) : 0;
    if (isLogout) return { query: remove, params: [timeOf(second + ahead), key] };
    const timestamp = scheme === 'renewals' ? timeOf(created) + second - created : timeOf(second);
    return {
      query: insert,
      params: [key, values.subarray(i * VALUE_BYTES, (i + 1) * VALUE_BYTES), timestamp],
    };
  });
  const batches = Array.from({ length: Math.ceil(statements.length / BATCH_ROWS) }, (_, i) =>
    statements.slice(i * BATCH_ROWS, (i + 1) * BATCH_ROWS),
  );
  await Promise.all(batches.map((batch) => client.batch(batch, { prepare: true, logged: false })));
}

/** Returns the size of a table's files, including the output of a running compaction. */
function diskBytes(scheme: Scheme): number {
  const files = globSync(`${cluster.directory}/*/data/bench/${scheme}-*/*.db`);
  return files.reduce((sum, file) => sum + (statSync(file, { throwIfNoEntry: false })?.size ?? 0), 0);
}

/** Reads a session, and returns the id of the trace. */
async function traceRead(client: Client, scheme: Scheme, key: string): Promise<string> {
  const cql = `SELECT key, value, TTL(value) FROM bench.${scheme} WHERE key = ?`;
  const { rows, info } = await client.execute(cql, [key], { prepare: true, traceQuery: true });
  if (rows.length === 0) throw new Error('A session has expired early, because the load is too late');
  return info.traceId.toString();
}

async function countFiles(client: Client, trace: string): Promise<number> {
  const cql = 'SELECT activity FROM system_traces.events WHERE session_id = ?';
  const { rows } = await client.execute(cql, [types.Uuid.fromString(trace)], { prepare: true });
  return rows.filter(({ activity }) => /^Partition index .*found for sstable/.test(activity as string))
    .length;
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
