import { execFileSync, spawn } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { sendRandomRequest, underLoad } from './failures.js';
import { shuffled } from './load.js';
import type { Peer } from './peers.js';
import { countServed, median, type TimedOutcome, type Timeline } from './report.js';

const PROCESSES = 8;
/** When the surge starts and ends, and when the ordinary load ends, in seconds. */
const SURGE = { from: 20, to: 60, end: 80 };
/** The rate at which the search for the capacity starts, in requests a second. */
const FIRST_RATE = 50;
const WARM_UP = { perSecond: 600, nodesSeconds: 60, serviceSeconds: 30 };
/**
 * Takes 15 of every 20 ms, and ends with its parent. Stopping a node with signals would cost more with each
 * of its threads.
 */
const BUSY_LOOP = `for (const parent = process.ppid, cell = new Int32Array(new SharedArrayBuffer(4)); process.ppid === parent; ) {
  for (const end = performance.now() + 15; performance.now() < end; );
  Atomics.wait(cell, 0, 0, 5);
}`;

/**
 * Sends twice the load that slowed nodes sustain for the reference to each peer, in a random order. Needs
 * root.
 */
export async function compareSurge(
  peers: Peer[],
  reference: Peer,
  cluster: CassandraCluster,
): Promise<{ lines: string[][]; timeline: Timeline }> {
  const capacity = await measureCapacity(reference, cluster);
  const [ordinary, peak] = [capacity / 2, 2 * capacity];
  const outcomes: TimedOutcome[][] = [];
  for (const [i, peer] of shuffled([...peers.entries()])) {
    const services = await startWarm(peer, WARM_UP.serviceSeconds);
    outcomes[i] = await whileSlowed(cluster, () => loadWithSurge(services, ordinary, peak));
    await KaskProcess.killAll();
  }
  const columns = outcomes.map(summarize);
  const lines = ['served a second', 'in the worst 5 s', 'p50 of the served, ms'].map((title, i) => [
    i === 0 ? `${peak}/s, twice the capacity` : '',
    title,
    ...columns.map((column) => column[i]!.toFixed(0)),
  ]);
  const timeline: Timeline = {
    title: 'A surge, on nodes that are slowed on purpose',
    trouble: SURGE,
    sent: [
      [0, ordinary],
      [SURGE.from, peak],
      [SURGE.to, ordinary],
      [SURGE.end, ordinary],
    ],
    served: outcomes.map((all) => countServed(all, { to: SURGE.end, step: 2 })),
  };
  return { lines, timeline };
}

/** Sends `ordinary` requests a second, and `peak` during the surge, without a gap between them. */
async function loadWithSurge(
  services: KaskProcess[],
  ordinary: number,
  peak: number,
): Promise<TimedOutcome[]> {
  const throughout = load(services, ordinary, SURGE.end);
  const delayMs = SURGE.from * 1_000;
  await sleep(delayMs);
  const extra = await load(services, peak - ordinary, SURGE.to - SURGE.from);
  return [...(await throughout), ...extra.map((each) => ({ ...each, sentAtMs: each.sentAtMs + delayMs }))];
}

/**
 * Returns the last of rising rates at which no request fails, in one of two tries. A closed load finds only
 * half of that.
 */
async function measureCapacity(reference: Peer, cluster: CassandraCluster): Promise<number> {
  const services = await startWarm(reference, WARM_UP.nodesSeconds);
  let capacity = 0;
  await whileSlowed(cluster, async () => {
    for (let rate = FIRST_RATE; ; rate = Math.round(rate * 1.25)) {
      console.error(`trying ${rate} requests a second …`);
      const fails = async () => (await load(services, rate, 15)).some(({ hasFailed }) => hasFailed);
      if ((await fails()) && (await fails())) return;
      capacity = rate;
    }
  });
  await KaskProcess.killAll();
  if (capacity === 0) throw new Error(`The slowed nodes do not sustain ${FIRST_RATE} requests a second`);
  return capacity;
}

async function startWarm(peer: Peer, seconds: number): Promise<KaskProcess[]> {
  const services: KaskProcess[] = [];
  while (services.length < PROCESSES) services.push(await peer());
  await load(services, WARM_UP.perSecond, seconds);
  for (const { pid } of services) pin(pid, '0');
  return services;
}

/** Gives the nodes a quarter of the second core, and this process the first one. */
async function whileSlowed<T>({ nodes }: CassandraCluster, action: () => Promise<T>): Promise<T> {
  for (const { pid } of nodes) pin(pid!, '1');
  pin(process.pid, '0');
  const loop = spawn('taskset', ['-c', '1', process.execPath, '-e', BUSY_LOOP]);
  try {
    execFileSync('chrt', ['--fifo', '--pid', '1', String(loop.pid)]);
    return await action();
  } finally {
    loop.kill();
    for (const { pid } of [...nodes, process]) pin(pid!, '0,1');
  }
}

function pin(pid: number, cores: string): void {
  execFileSync('taskset', ['--all-tasks', '--pid', '--cpu-list', cores, String(pid)]);
}

async function load(services: KaskProcess[], perSecond: number, seconds: number): Promise<TimedOutcome[]> {
  let turn = 0;
  const client = () => sendRandomRequest(services[turn++ % services.length]!);
  return (await underLoad([client], () => sleep(seconds * 1_000), perSecond)).flat();
}

/** Returns the mean and the lowest rate of served requests during the surge, and their median latency. */
function summarize(outcomes: TimedOutcome[]): number[] {
  const rates = countServed(outcomes, { ...SURGE, step: 5 }).map(([, perSecond]) => perSecond);
  const served = outcomes.filter(
    ({ hasFailed, sentAtMs }) => !hasFailed && sentAtMs >= SURGE.from * 1_000 && sentAtMs < SURGE.to * 1_000,
  );
  const mean = rates.reduce((sum, rate) => sum + rate) / rates.length;
  return [mean, Math.min(...rates), median(served.map(({ durationMs }) => durationMs))];
}
