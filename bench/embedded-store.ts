// Compares the embedded stores of a baseline and of this checkout, and times the migration of an LMDB file.
// The two services take turns, so that noise affects both. Needs Linux.
// Usage: npm run --silent build && npx tsx bench/embedded-store.ts BASELINE_FOLDER [SESSIONS_TO_MIGRATE]

import { randomBytes, randomInt } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { KaskClient } from '../clients/typescript/src/kask-client.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { fillLmdbStore, keyOf } from '../test/harness/storage/embedded-file.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';

const SESSIONS = 20_000;
const ROUNDS = 10;
const [SMALL, LARGE] = [randomBytes(1_000), randomBytes(200_000)];
const anyKey = (): string => keyOf(randomInt(SESSIONS));

type Call = (client: KaskClient) => Promise<unknown>;
const CASES: [name: string, calls: number, atOnce: number, call: Call][] = [
  ['read', 500, 1, (client) => client.get(anyKey())],
  ['write', 200, 1, (client) => client.set(anyKey(), SMALL)],
  ['renewal', 200, 1, (client) => client.touch(anyKey())],
  ['write, 64 at once', 2_000, 64, (client) => client.set(anyKey(), SMALL)],
  ['write of 200 kB', 50, 1, (client) => client.set('large', LARGE)],
  ['read of 200 kB', 100, 1, (client) => client.get('large')],
  ['logout', 200, 1, (client) => client.delete(anyKey(), { final: true })],
];

const rounded = (value: number): number => Number(value.toFixed(2));
const quantile = (sorted: number[], share: number): number => sorted[Math.floor(sorted.length * share)]!;

function start(folder: string, directory: string): Promise<KaskProcess> {
  const program = (file: string) => [
    process.execPath,
    path.resolve(folder, 'dist/main.js'),
    '--config',
    file,
  ];
  const settings = { storage: 'embedded', embedded: { path: directory } };
  return KaskProcess.start(settings, { program, startTimeoutMs: 600_000 });
}

function mebibytes(pid: number, name: 'VmHWM' | 'RssAnon'): number {
  const kibibytes = new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'));
  return Math.round(Number(kibibytes![1]) / 1024);
}

/** Returns the time of each call, in milliseconds. */
async function time(
  calls: number,
  atOnce: number,
  call: (index: number) => Promise<unknown>,
): Promise<number[]> {
  const times: number[] = [];
  let started = 0;
  async function work(): Promise<void> {
    while (started < calls) {
      const begin = performance.now();
      await call(started++);
      times.push(performance.now() - begin);
    }
  }
  await Promise.all(Array.from({ length: atOnce }, work));
  return times;
}

async function compareRequests(baseline: string): Promise<void> {
  const services = [
    await start(baseline, temporaryDirectory()),
    await start(REPOSITORY, temporaryDirectory()),
  ];
  console.log('MiB of own memory at the start:', ...services.map(({ pid }) => mebibytes(pid, 'RssAnon')));
  const clients = services.map((kask) => new KaskClient({ url: kask.url('') }));
  for (const client of clients) await time(SESSIONS, 64, (i) => client.set(keyOf(i), SMALL));
  const table = [];
  for (const [name, calls, atOnce, call] of CASES) {
    const [before, now]: [number[], number[]] = [[], []];
    for (let round = 0; round < ROUNDS; round++)
      for (const [i, times] of [before, now].entries())
        times.push(...(await time(calls, atOnce, () => call(clients[i]!))));
    for (const times of [before, now]) times.sort((a, b) => a - b);
    const compare = (share: number): string => {
      const [a, b] = [quantile(before, share), quantile(now, share)];
      return `${rounded(a)} -> ${rounded(b)} ms, ${rounded(b / a)}`;
    };
    table.push({ request: name, p50: compare(0.5), p99: compare(0.99) });
  }
  console.table(table);
  for (const client of clients) client.close();
  await KaskProcess.killAll();
}

async function timeMigration(sessions: number): Promise<void> {
  const directory = temporaryDirectory();
  const megabytes = (name: string): number => Math.round(statSync(path.join(directory, name)).size / 1e6);
  fillLmdbStore(directory, sessions);
  const [before, begin] = [megabytes('data.mdb'), performance.now()];
  const { pid } = await start(REPOSITORY, directory);
  console.log(
    `${sessions} sessions of 1 kB: listening after ${rounded((performance.now() - begin) / 1_000)} s,`,
    `with at most ${mebibytes(pid, 'VmHWM')} MiB; ${before} -> ${megabytes('sessions.db')} MB on disk`,
  );
}

const [baseline, sessions = '1000000'] = process.argv.slice(2);
if (!baseline) throw new Error('Name the folder of a built baseline');
try {
  await compareRequests(baseline);
  await timeMigration(Number(sessions));
} finally {
  await KaskProcess.killAll();
}
