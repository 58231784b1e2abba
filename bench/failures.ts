import { setTimeout as sleep } from 'node:timers/promises';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import type { CassandraNode } from '../test/harness/cassandra/node.js';
import { eventually } from '../test/harness/poll.js';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { send } from '../test/harness/http/send.js';
import type { Peer } from './peers.js';
import { failureLines, type Outcome } from './report.js';

/** The load of one pod in production. */
const RATE = 110;
export const WRITE_SHARE = 0.25;
export const VALUE_BYTES = 2_000;
export const VALUE = Buffer.alloc(VALUE_BYTES, 'session ');
export const SESSIONS = 300;
/** Longer than the time limit of Kask, so that its errors count with their duration. */
export const CLIENT_TIMEOUT_MS = 3_000;
const WARM_UP_MS = 45_000;
const FAILURE_MS = 12_000;
/** For the nodes to notice that one is back, and for the services to use it again. */
export const RECOVERY_MS = 15_000;
const TICK_MS = 5;

interface Failure {
  title: string;
  /** The requests that start before this resolves are counted. */
  inject: (cluster: CassandraCluster, node: CassandraNode) => Promise<void>;
  /** Time after that in which requests are sent, but not counted. */
  pauseMs?: number;
}

const FAILURES: Failure[] = [
  { title: 'none', inject: () => sleep(FAILURE_MS / 3) },
  {
    title: 'one is frozen for 12 s',
    pauseMs: RECOVERY_MS,
    async inject(cluster, node) {
      cluster.freeze(node);
      await sleep(FAILURE_MS);
      cluster.thaw(node);
    },
  },
  {
    title: 'one is killed and restarted',
    async inject(cluster, node) {
      await cluster.kill(node);
      await cluster.restart(node);
      await sleep(RECOVERY_MS);
    },
  },
];

/**
 * Each failure hits each node once. All services get their requests at the same time, so that they meet the
 * same failure.
 */
export async function compareFailures(peers: Peer[], cluster: CassandraCluster): Promise<string[][]> {
  const services = await Promise.all(peers.map((start) => start()));
  for (let key = 0; key < SESSIONS; key++)
    await eventually(async () => {
      if ((await request(services[0]!, key, true)).hasFailed) throw new Error('A session was not stored');
    });
  const clients = services.map(
    (service) => () => request(service, Math.floor(Math.random() * SESSIONS), Math.random() < WRITE_SHARE),
  );
  await underLoad(clients, () => sleep(WARM_UP_MS));
  const lines: string[][] = [];
  for (const { title, inject, pauseMs } of FAILURES) {
    console.error(`measuring the failure: ${title} …`);
    const outcomes = services.map((): Outcome[] => []);
    for (const node of cluster.nodes) {
      const round = await underLoad(clients, () => inject(cluster, node));
      round.forEach((ofService, i) => outcomes[i]!.push(...ofService));
      if (pauseMs) await underLoad(clients, () => sleep(pauseMs));
    }
    lines.push(...failureLines(title, outcomes));
  }
  return lines;
}

/**
 * Starts requests at a constant rate, however long the answers take. Resolves with the outcomes for each
 * service.
 */
export async function underLoad(
  clients: (() => Promise<Outcome>)[],
  action: () => Promise<void>,
  perSecond = RATE,
): Promise<Outcome[][]> {
  const requests = clients.map((): Promise<Outcome>[] => []);
  const startedAt = performance.now();
  const timer = setInterval(() => {
    const due = ((performance.now() - startedAt) * perSecond) / 1_000;
    for (const [i, sendNext] of clients.entries())
      while (requests[i]!.length < due) requests[i]!.push(sendNext());
  }, TICK_MS);
  await action().finally(() => clearInterval(timer));
  return Promise.all(requests.map((ofService) => Promise.all(ofService)));
}

async function request(service: KaskProcess, key: number, isWrite: boolean): Promise<Outcome> {
  const write = isWrite && { method: 'POST', body: VALUE };
  const { status, durationMs } = await send(service.url(`wiki:MWSession:${key}`), {
    ...write,
    timeoutMs: CLIENT_TIMEOUT_MS,
  });
  return { hasFailed: status !== (isWrite ? 201 : 200), durationMs };
}
