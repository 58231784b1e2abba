import { execFileSync, spawn } from 'node:child_process';
import { Agent, request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { CLIENT_TIMEOUT_MS, SESSIONS, underLoad, VALUE, WRITE_SHARE } from './failures.js';
import { shuffled } from './load.js';
import type { Peer } from './peers.js';
import { median, type Outcome } from './report.js';

const PROCESSES = 8;
const PERIOD_SECONDS = 5;
const PERIODS = 8;
const WARM_UP = { perSecond: 600, nodesSeconds: 60, serviceSeconds: 30 };
/**
 * Takes 15 of every 20 ms, and ends with its parent. Stopping a node with signals would cost more with each
 * of its threads.
 */
const BUSY_LOOP = `for (const parent = process.ppid, cell = new Int32Array(new SharedArrayBuffer(4)); process.ppid === parent; ) {
  for (const end = performance.now() + 15; performance.now() < end; );
  Atomics.wait(cell, 0, 0, 5);
}`;
/** `fetch` would need most of a core for the surge. */
const agent = new Agent({ keepAlive: true });

/**
 * Sends twice the load that slowed nodes sustain for the reference to each peer, in a random order. Needs
 * root.
 */
export async function compareSurge(
  peers: Peer[],
  reference: Peer,
  cluster: CassandraCluster,
): Promise<string[][]> {
  const capacity = await measureCapacity(reference, cluster);
  const columns = new Map<Peer, string[]>();
  for (const peer of shuffled(peers)) {
    const services = await startWarm(peer, WARM_UP.serviceSeconds);
    const outcomes = await whileSlowed(cluster, async () => {
      await load(services, capacity / 2, 20);
      return load(services, 2 * capacity, PERIODS * PERIOD_SECONDS);
    });
    columns.set(peer, columnOf(outcomes, 2 * capacity));
    await KaskProcess.killAll();
  }
  const periods = Array.from({ length: PERIODS }, (_, i) => `from ${i * PERIOD_SECONDS} s`);
  return ['served a second', ...periods, 'p50 of the served, ms'].map((title, i) => [
    i === 0 ? `${2 * capacity}/s, twice the capacity` : '',
    title,
    ...peers.map((peer) => columns.get(peer)![i]!),
  ]);
}

/**
 * Returns the last of rising rates at which no request fails, in one of two tries. A closed load finds only
 * half of that.
 */
export async function measureCapacity(reference: Peer, cluster: CassandraCluster): Promise<number> {
  const services = await startWarm(reference, WARM_UP.nodesSeconds);
  let capacity = 100;
  await whileSlowed(cluster, async () => {
    for (let rate = capacity; ; rate = Math.round(rate * 1.25)) {
      console.error(`trying ${rate} requests a second …`);
      const fails = async () => (await load(services, rate, 15)).some(({ hasFailed }) => hasFailed);
      if ((await fails()) && (await fails())) return;
      capacity = rate;
    }
  });
  await KaskProcess.killAll();
  return capacity;
}

export async function startWarm(peer: Peer, seconds: number): Promise<KaskProcess[]> {
  const services: KaskProcess[] = [];
  while (services.length < PROCESSES) services.push(await peer());
  await load(services, WARM_UP.perSecond, seconds);
  for (const { pid } of services) pin(pid, '0');
  return services;
}

/** Gives the nodes a quarter of the second core, and this process the first one. */
export async function whileSlowed<T>({ nodes }: CassandraCluster, action: () => Promise<T>): Promise<T> {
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

export async function load(services: KaskProcess[], perSecond: number, seconds: number): Promise<Outcome[]> {
  let turn = 0;
  const client = () => send(services[turn++ % services.length]!);
  return (await underLoad([client], () => sleep(seconds * 1_000), perSecond)).flat();
}

function send(service: KaskProcess): Promise<Outcome> {
  const [sentAt, isWrite] = [performance.now(), Math.random() < WRITE_SHARE];
  const url = service.url(`wiki:MWSession:${Math.floor(Math.random() * SESSIONS)}`);
  return new Promise((resolve) => {
    const end = (hasFailed: boolean) => resolve({ hasFailed, durationMs: performance.now() - sentAt });
    const sent = request(url, { agent, method: isWrite ? 'POST' : 'GET', timeout: CLIENT_TIMEOUT_MS });
    sent.on('response', (response) => end(response.resume().statusCode! >= 300));
    sent.on('timeout', () => sent.destroy()).on('error', () => end(true));
    sent.end(isWrite ? VALUE : undefined);
  });
}

/** A request counts in the period of its response. The outcomes are in the order of the requests. */
export function columnOf(outcomes: Outcome[], perSecond: number): string[] {
  const served = outcomes
    .map((outcome, i) => ({ ...outcome, second: i / perSecond + outcome.durationMs / 1_000 }))
    .filter(({ hasFailed, second }) => !hasFailed && second < PERIODS * PERIOD_SECONDS);
  const periods = Array<number>(PERIODS).fill(0);
  for (const { second } of served) periods[Math.floor(second / PERIOD_SECONDS)]! += 1 / PERIOD_SECONDS;
  const p50Ms = median(served.map(({ durationMs }) => durationMs));
  return [served.length / PERIODS / PERIOD_SECONDS, ...periods, p50Ms].map((each) => each.toFixed(0));
}
