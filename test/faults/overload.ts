import { setTimeout as sleep } from 'node:timers/promises';
import type { KaskProcess } from '../harness/kask.js';
import { residentMib } from '../harness/process-memory.js';
import { send } from '../harness/send.js';
import { Load } from './load.js';
import { NO_FAILURE, type Scenario } from './scenario.js';
import { REQUESTS_PER_SECOND, type Stage } from './stage.js';

const OVERLOAD = 3;
/** Clients that measure the peak. On a slow machine, the requests of many more clients all time out. */
const CLIENTS = 24;
const PEAK_MS = 10_000;
const SETTLE_MS = 10_000;
const LOST_CONNECTION = /connection to Cassandra was lost|no Cassandra node can be reached/;

/** More requests than the Cassandra nodes of eqiad can serve. Kask has to reject the excess and serve the rest. */
export function overload(): Scenario {
  const end = new AbortController();
  let peak: number;
  let excess: Load;
  let health: Promise<Health>;
  let started: number;
  let slowedDownAt: number;
  return {
    name: 'overload',
    title: 'Three times the requests that the nodes can serve',
    prepare: (stage) => {
      excess = new Load('eqiad', stage.services.eqiad, stage.samples);
      return excess.createSessions();
    },
    fail: async (stage) => {
      slowedDownAt = Date.now();
      void slowDown(stage, end.signal);
      // The nodes serve the usual load at the same time.
      peak = (await measurePeak(stage)) + REQUESTS_PER_SECOND;
      excess.start(OVERLOAD * peak - REQUESTS_PER_SECOND);
      await sleep(SETTLE_MS);
      started = performance.now();
      health = watch(stage.services.eqiad.processes[0] as KaskProcess, end.signal);
    },
    lastsMs: 30_000,
    repair: async () => {
      end.abort();
      await excess.stop();
    },
    verify: async ({ samples, services }) => {
      const { slowestMs, unanswered, growthMib, endedAt } = await health;
      const measured = samples.filter(
        ({ at, datacenter }) => at > started && at < endedAt && datacenter === 'eqiad',
      );
      const perSecond = (pattern: RegExp): number =>
        (measured.filter(({ failure = '' }) => pattern.test(failure)).length * 1_000) / (endedAt - started);
      const [goodput, rejected, timeouts] = [perSecond(NO_FAILURE), perSecond(/ 503 /), perSecond(/ 504 /)];
      console.log({ peak, goodput, rejected, timeouts, slowestMs, growthMib });
      // The figures omit the first seconds, in which most answers are overdue.
      expect(
        services.eqiad.problemsSince(slowedDownAt).find((line) => LOST_CONNECTION.test(line)),
      ).toBeUndefined();
      expect(rejected).toBeGreaterThan(0);
      expect(goodput).toBeGreaterThan(0);
      expect(unanswered).toBe(0);
      await excess.expectLatestValues();
    },
  };
}

/** Lets the nodes run for a third of the time: else the clients, on the same processors, would be the bottleneck. */
async function slowDown({ cluster, eqiad }: Stage, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    for (const node of eqiad) cluster.freeze(node);
    await sleep(65);
    for (const node of eqiad) cluster.thaw(node);
    await sleep(35);
  }
}

/** Requests per second that the nodes serve to clients that each wait for their answer. */
async function measurePeak({ services }: Stage): Promise<number> {
  const end = performance.now() + PEAK_MS;
  let served = 0;
  const run = async (_: unknown, client: number): Promise<void> => {
    for (let i = client; performance.now() < end; i++) {
      const write = i % 4 === 0 && { method: 'POST', body: Buffer.alloc(2_000, 'x') };
      const { status } = await send(services.eqiad.url(`peak${client}`), { ...write });
      if ([200, 201, 404].includes(status)) served++;
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, run));
  return (served * 1_000) / PEAK_MS;
}

interface Health {
  slowestMs: number;
  unanswered: number;
  growthMib: number;
  endedAt: number;
}

/** Measures the memory of a process, and how long it takes to answer health checks and scrapes. */
async function watch(kask: KaskProcess, signal: AbortSignal): Promise<Health> {
  const before = residentMib([kask.pid]);
  let [slowestMs, unanswered, mostMib] = [0, 0, before];
  while (!signal.aborted) {
    for (const path of ['/healthz/live', '/healthz/ready', '/metrics']) {
      const { durationMs, status } = await send(kask.origin + path);
      if (status === 0) unanswered++;
      slowestMs = Math.max(slowestMs, durationMs);
    }
    mostMib = Math.max(mostMib, residentMib([kask.pid]));
    await sleep(250);
  }
  return { slowestMs, unanswered, growthMib: mostMib - before, endedAt: performance.now() };
}
