import { setTimeout as sleep } from 'node:timers/promises';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import type { CassandraNode } from '../test/harness/cassandra/node.js';
import { eventually } from '../test/harness/poll.js';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { send } from './client.js';
import type { Peer } from './peers.js';
import { countServed, failureLines, type Outcome, type TimedOutcome, type Timeline } from './report.js';

/** The load of one pod in production. */
const RATE = 110;
export const WRITE_SHARE = 0.25;
export const VALUE_BYTES = 2_000;
export const VALUE = Buffer.alloc(VALUE_BYTES, 'session ');
export const SESSIONS = 300;
const WARM_UP_MS = 45_000;
const HEALTHY_MS = 12_000;
/** For the nodes to notice that one is back, and for the services to use it again. */
export const RECOVERY_MS = 15_000;
const TICK_MS = 5;

/** When the node is frozen, and when its timeline ends, in seconds. */
const FROZEN = { from: 4, to: 16, end: 30 };

/**
 * Each failure hits each node once. All services get their requests at the same time, so that they meet the
 * same failure.
 */
export async function compareFailures(
  peers: Peer[],
  cluster: CassandraCluster,
): Promise<{ lines: string[][]; timeline: Timeline }> {
  const services = await Promise.all(peers.map((start) => start()));
  for (let key = 0; key < SESSIONS; key++)
    await eventually(async () => {
      if ((await request(services[0]!, key, true)).hasFailed) throw new Error('A session was not stored');
    });
  const clients = services.map((service) => () => sendRandomRequest(service));
  await underLoad(clients, () => sleep(WARM_UP_MS));
  const onEachNode = async (inject: typeof freeze) => {
    const rounds: TimedOutcome[][][] = [];
    for (const node of cluster.nodes) rounds.push(await underLoad(clients, () => inject(cluster, node)));
    return services.map((_, i) => rounds.flatMap((round) => round[i]!));
  };
  console.error('measuring failures of one node …');
  const healthy = await underLoad(clients, () => sleep(HEALTHY_MS));
  const frozen = await onEachNode(freeze);
  const lines = [
    ...failureLines('none', healthy),
    ...failureLines(
      `one is frozen for ${FROZEN.to - FROZEN.from} s`,
      frozen.map((all) => all.filter(isSentWhileFrozen)),
    ),
    ...failureLines('one is killed and restarted', await onEachNode(killAndRestart)),
  ];
  return { lines, timeline: averageFreezes(frozen, cluster.nodes.length) };
}

async function freeze(cluster: CassandraCluster, node: CassandraNode): Promise<void> {
  await sleep(FROZEN.from * 1_000);
  cluster.freeze(node);
  await sleep((FROZEN.to - FROZEN.from) * 1_000);
  cluster.thaw(node);
  await sleep(RECOVERY_MS);
}

async function killAndRestart(cluster: CassandraCluster, node: CassandraNode): Promise<void> {
  await cluster.kill(node);
  await cluster.restart(node);
  await sleep(RECOVERY_MS);
}

function isSentWhileFrozen({ sentAtMs }: TimedOutcome): boolean {
  return sentAtMs >= FROZEN.from * 1_000 && sentAtMs < FROZEN.to * 1_000;
}

/** Returns the mean timeline of several freezes. `outcomes` has the requests of all of them, by service. */
function averageFreezes(outcomes: TimedOutcome[][], freezes: number): Timeline {
  return {
    title: 'One of three Cassandra nodes is frozen',
    trouble: FROZEN,
    sent: [
      [0, RATE],
      [FROZEN.end, RATE],
    ],
    served: outcomes.map((all) =>
      countServed(all, { to: FROZEN.end, step: 2 }).map(([second, sum]) => [second, sum / freezes]),
    ),
  };
}

/**
 * Starts requests at a constant rate, however long the answers take. Resolves with the outcomes for each
 * service.
 */
export async function underLoad(
  clients: (() => Promise<Outcome>)[],
  action: () => Promise<void>,
  perSecond = RATE,
): Promise<TimedOutcome[][]> {
  const requests = clients.map((): Promise<TimedOutcome>[] => []);
  const startedAt = performance.now();
  const timer = setInterval(() => {
    const sentAtMs = performance.now() - startedAt;
    const due = (sentAtMs * perSecond) / 1_000;
    for (const [i, sendNext] of clients.entries())
      while (requests[i]!.length < due)
        requests[i]!.push(sendNext().then((outcome) => ({ ...outcome, sentAtMs })));
  }, TICK_MS);
  await action().finally(() => clearInterval(timer));
  return Promise.all(requests.map((ofService) => Promise.all(ofService)));
}

/** Reads or writes a random session. */
export function sendRandomRequest(service: KaskProcess): Promise<Outcome> {
  return request(service, Math.floor(Math.random() * SESSIONS), Math.random() < WRITE_SHARE);
}

async function request(service: KaskProcess, key: number, isWrite: boolean): Promise<Outcome> {
  const { status, durationMs } = await send(
    service.url(`wiki:MWSession:${key}`),
    isWrite ? VALUE : undefined,
  );
  return { hasFailed: status !== (isWrite ? 201 : 200), durationMs };
}
