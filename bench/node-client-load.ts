// The load of node-client.ts. It runs in a process of its own, so that each run has a new client, and so that
// its CPU time is that of the client. It gets a `Job` as a message, sends `warm` before the measured calls
// and a `Result` after them, and runs until it is killed.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Socket } from 'node:net';
import path from 'node:path';
import { mock } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as ClientModule from '../clients/typescript/src/kask-client.js';
import { cpuSeconds } from './load.js';

/** Calls at a fixed rate. The first Kask process pauses after a second of them. */
interface Steady {
  rate: number;
  pauseSeconds: number;
  afterSeconds: number;
  /** In place of each call, a page of one user reads the session, and then changes or renews it. */
  pages?: 'changing' | 'mixed';
}

/** A number of calls, of which `atOnce` run at a time. */
interface Burst {
  calls: number;
  atOnce: number;
  hasOneKey?: boolean;
}

export type Load = Steady | Burst;

export interface Job {
  checkout: string;
  url: string;
  /** The paths of the PEM files. */
  tls?: Record<'ca' | 'cert' | 'key', string>;
  /** The Kask processes, unless they are replaced. */
  pids: number[];
  /** Makes the keys of this run unique. */
  prefix: string;
  load: Load;
}

export interface Result {
  calls: number;
  failed: number;
  /** The failed calls that have started a second or more after the end of the pause. */
  failedLater: number;
  /** The keys whose logout has failed. */
  failedLogouts: string[];
  /** The attempts to connect. */
  connections: number;
  medianMs: number;
  longestMs: number;
  seconds: number;
  clientCpuSeconds: number;
  kaskCpuSeconds: number;
}

interface Outcome {
  index: number;
  startedAt: number;
  ms: number;
  hasFailed: boolean;
}

const VALUE = Buffer.alloc(500, 'v');
const LOGOUT_EVERY = 10;
const WARM_UP_CALLS = 3_000;

const [{ checkout, url, tls, pids, prefix, load }] = (await once(process, 'message')) as [Job];
const source = path.resolve(checkout, 'clients/typescript/src/kask-client.ts');
const { KaskClient } = (await import(source)) as typeof ClientModule;
const pems = tls && { ca: readFileSync(tls.ca), cert: readFileSync(tls.cert), key: readFileSync(tls.key) };
const client = new KaskClient({ url, tls: pems });
const hasOneKey = 'hasOneKey' in load;
const keyOf = (index: number): string => prefix + (hasOneKey ? '' : index);

/** Of ten calls, one is a logout, two are writes, one is a renewal, and six are reads. */
function call(index: number, key = keyOf(index)): Promise<unknown> {
  const kind = index % LOGOUT_EVERY;
  if (kind === 0) return client.delete(key, { final: !hasOneKey });
  if (kind === 3 || kind === 7) return client.set(key, VALUE);
  return kind === 5 ? client.touch(key) : client.get(key);
}

async function page(index: number): Promise<unknown> {
  await client.get(prefix);
  const renews = 'pages' in load && load.pages === 'mixed' && index % 3 > 0;
  return renews ? client.touch(prefix) : client.set(prefix, VALUE);
}

async function timed(index: number): Promise<Outcome> {
  const startedAt = performance.now();
  const hasFailed = await ('pages' in load ? page(index) : call(index)).then(
    () => false,
    () => true,
  );
  return { index, startedAt, ms: performance.now() - startedAt, hasFailed };
}

async function inTurns<T>({ calls, atOnce }: Burst, run: (index: number) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < calls) results.push(await run(next++));
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  return results;
}

const countOf = ({ rate, pauseSeconds, afterSeconds }: Steady): number =>
  rate * (1 + pauseSeconds + afterSeconds);

let resumedAt = Infinity;

async function pause(seconds: number): Promise<void> {
  await sleep(1_000);
  if (seconds > 0) {
    process.kill(pids[0]!, 'SIGSTOP');
    await sleep(seconds * 1_000);
    process.kill(pids[0]!, 'SIGCONT');
  }
  resumedAt = performance.now();
}

/** Starts each call at its time, whether or not the earlier ones have ended. */
async function steadily(steady: Steady): Promise<Outcome[]> {
  const paused = pause(steady.pauseSeconds);
  const outcomes: Promise<Outcome>[] = [];
  for (const start = performance.now(); outcomes.length < countOf(steady); await sleep(1)) {
    const due = Math.min(countOf(steady), ((performance.now() - start) * steady.rate) / 1_000);
    while (outcomes.length < due) outcomes.push(timed(outcomes.length));
  }
  await paused;
  return Promise.all(outcomes);
}

const calls = 'rate' in load ? countOf(load) : load.calls;
await inTurns({ calls: WARM_UP_CALLS * (pids.length || 1), atOnce: 6 }, (index) =>
  call(index, `${prefix}warm-${index}`),
);
await inTurns({ calls: calls / LOGOUT_EVERY, atOnce: 6 }, (index) =>
  client.set(keyOf(index * LOGOUT_EVERY), VALUE),
);

process.send!('warm');
const kaskCpu = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
const connect = mock.method(Socket.prototype, 'connect');
const before = { at: performance.now(), client: cpuSeconds(process.pid), kask: kaskCpu() };
const outcomes = await ('rate' in load ? steadily(load) : inTurns(load, timed));
const seconds = (performance.now() - before.at) / 1_000;
const failures = outcomes.filter(({ hasFailed }) => hasFailed);
const times = outcomes.map(({ ms }) => ms).sort((a, b) => a - b);
const result: Result = {
  calls,
  failed: failures.length,
  failedLater: failures.filter(({ startedAt }) => startedAt >= resumedAt + 1_000).length,
  failedLogouts: failures
    .filter(({ index }) => !('pages' in load) && index % LOGOUT_EVERY === 0)
    .map(({ index }) => keyOf(index)),
  connections: connect.mock.callCount(),
  medianMs: times[times.length >> 1]!,
  longestMs: times.at(-1)!,
  seconds,
  clientCpuSeconds: cpuSeconds(process.pid) - before.client,
  kaskCpuSeconds: kaskCpu() - before.kask,
};
// The open channel keeps the process alive, so that the client can repeat its failed logouts.
process.on('message', () => undefined).send!(result);
