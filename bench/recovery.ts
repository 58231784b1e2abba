import { randomUUID } from 'node:crypto';
import { Agent, request } from 'node:http';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { CQL_PORT } from '../test/harness/cassandra/addresses.js';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { CqlProxy } from '../test/harness/cassandra/cql-proxy.js';
import type { Execution } from '../test/harness/cassandra/frames.js';
import { eventually } from '../test/harness/poll.js';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { CLIENT_TIMEOUT_MS } from './client.js';
import { underLoad, VALUE, WRITE_SHARE } from './failures.js';
import type { Nodes, Peer } from './peers.js';
import type { Outcome } from './report.js';

/** The statements that a proxy passes in a second. They are so few that all trials fit on two cores. */
const CAPACITY = 30;
/** The time before the trouble, in which Kask's concurrency limit adapts to the usual load. */
const BEFORE_SECONDS = 20;
/** The time after the trouble. It is more than twice what the Go reference needs to recover. */
const AFTER_SECONDS = 120;
/** A service has recovered once no request fails for this long. One success can be luck. */
const STABLE_SECONDS = 10;
const SESSIONS = 20;
const agent = new Agent({ keepAlive: true });

interface Trouble {
  name: string;
  title: string;
  /** The behaviour of the node before, during and after the trouble. */
  node: Partial<Pick<CqlProxy, 'executionsPerSecond' | 'delayMs'>>;
  /** The rate of the ordinary reads and writes, which go on throughout. */
  perSecond: number;
  seconds: number;
  inject: (trial: Trial, durationMs: number) => unknown;
}

export const TROUBLES: Trouble[] = [
  {
    name: 'logouts',
    title: '20 s of final deletes, 1.2 times the capacity',
    node: { executionsPerSecond: CAPACITY },
    perSecond: CAPACITY / 3,
    seconds: 20,
    inject: (trial, ms) => underLoad([() => trial.logOut()], () => sleep(ms), 1.2 * CAPACITY),
  },
  {
    name: 'expired',
    title: '25 s of expired cookies, twice the capacity',
    node: { executionsPerSecond: CAPACITY },
    perSecond: CAPACITY / 3,
    seconds: 25,
    // A visit has three requests.
    inject: (trial, ms) =>
      underLoad([() => trial.visitWithExpiredCookie()], () => sleep(ms), (2 * CAPACITY) / 3),
  },
  {
    name: 'pause',
    title: 'a node that answers in 600 ms pauses for 3 s',
    node: { delayMs: 600 },
    perSecond: 30,
    seconds: 3,
    inject: ({ proxy }, ms) => proxy.pause(ms),
  },
];

/** Runs each trouble for each peer, all at the same time: the proxies are the bottleneck, not the node. */
export async function compareRecovery(
  troubles: Trouble[],
  peers: ((nodes: Nodes) => Peer)[],
  cluster: CassandraCluster,
): Promise<string[][]> {
  const proxies: CqlProxy[] = [];
  const start = async (peerOn: (nodes: Nodes) => Peer) => {
    const proxy = await CqlProxy.start(cluster.contactPoints[0]!, CQL_PORT);
    proxies.push(proxy);
    const trial = new Trial(await peerOn({ contactPoints: ['127.0.0.1'], port: proxy.port })(), proxy);
    await trial.preload();
    return trial;
  };
  try {
    const trials: Trial[][] = [];
    while (trials.length < troubles.length) trials.push(await Promise.all(peers.map(start)));
    console.error('measuring the recovery …');
    // The proxies and clients run in this process, so a long stall of it is a trouble of its own.
    const stalls = monitorEventLoopDelay();
    stalls.enable();
    const lines = await Promise.all(troubles.map((trouble, i) => compare(trouble, trials[i]!)));
    stalls.disable();
    console.error(`the proxies and clients stalled for at most ${(stalls.max / 1e6).toFixed(0)} ms`);
    return lines.flat();
  } finally {
    await Promise.all(proxies.map((proxy) => proxy.stop()));
  }
}

async function compare(trouble: Trouble, trials: Trial[]): Promise<string[][]> {
  const columns = await Promise.all(trials.map((trial) => trial.run(trouble)));
  return Object.keys(columns[0]!).map((measure, i) => [
    i === 0 ? trouble.title : '',
    measure,
    ...columns.map((column) => column[measure]!),
  ]);
}

/** One service in one trouble, with a proxy and keys of its own. */
class Trial {
  private readonly sessions = Array.from({ length: SESSIONS }, () => randomUUID());
  /** For each deleted key, when the client sent the request, and when the node first got a statement. */
  private readonly deletes = new Map<string, { sentAt: number; appliedAt?: number }>();
  private turn = 0;

  constructor(
    private readonly service: KaskProcess,
    readonly proxy: CqlProxy,
  ) {
    proxy.onForwarded = (execution) => {
      const times = this.deleteOf(execution);
      if (times) times.appliedAt ??= performance.now();
    };
  }

  async preload(): Promise<void> {
    for (const key of this.sessions)
      await eventually(async () => {
        if ((await this.send('POST', key)).hasFailed) throw new Error('A session was not stored');
      });
    if (this.proxy.executions.length < SESSIONS) throw new Error('A service bypasses its proxy');
  }

  /** Resolves with the figures, by the titles of their measures. */
  async run({ node, perSecond, seconds, inject }: Trouble): Promise<Record<string, string>> {
    Object.assign(this.proxy, node);
    const course = async () => {
      await sleep(BEFORE_SECONDS * 1_000);
      await Promise.all([inject(this, seconds * 1_000), sleep((seconds + AFTER_SECONDS) * 1_000)]);
    };
    const outcomes = (await underLoad([() => this.readOrWrite()], course, perSecond)).flat();
    const [start, end] = [BEFORE_SECONDS * perSecond, (BEFORE_SECONDS + seconds) * perSecond];
    return {
      'served before, %': percentServed(outcomes.slice(0, start)),
      'served meanwhile, %': percentServed(outcomes.slice(start, end)),
      'served afterwards, %': percentServed(outcomes.slice(end)),
      'recovery, s': recoverySeconds(outcomes.slice(end), perSecond),
      ...(this.deletes.size > 0 && this.figuresOfDeletes()),
    };
  }

  logOut(): Promise<Outcome> {
    return this.send('DELETE', randomUUID(), { 'Kask-Final': 'true' });
  }

  /** Sends the requests of MediaWiki's own client, which goes on after an error. */
  async visitWithExpiredCookie(): Promise<Outcome> {
    const key = randomUUID();
    await this.send('GET', key);
    await this.send('DELETE', key);
    return this.send('POST', randomUUID());
  }

  private readOrWrite(): Promise<Outcome> {
    return this.send(Math.random() < WRITE_SHARE ? 'POST' : 'GET', this.sessions[this.turn++ % SESSIONS]!);
  }

  private send(method: string, key: string, headers: Record<string, string> = {}): Promise<Outcome> {
    const sentAt = performance.now();
    if (method === 'DELETE') this.deletes.set(key, { sentAt });
    return new Promise((resolve) => {
      const end = (hasFailed: boolean) => resolve({ hasFailed, durationMs: performance.now() - sentAt });
      const sent = request(this.service.url(key), { agent, method, headers, timeout: CLIENT_TIMEOUT_MS });
      sent.on('response', (response) => end(response.resume().statusCode! >= 300));
      sent.on('timeout', () => sent.destroy()).on('error', () => end(true));
      sent.end(method === 'POST' ? VALUE : undefined);
    });
  }

  private deleteOf({ cql, values: [key] }: Execution) {
    return cql.startsWith('DELETE') ? this.deletes.get(String(key)) : undefined;
  }

  private figuresOfDeletes(): Record<string, string> {
    const { size } = this.deletes;
    const statements = this.proxy.executions.filter((execution) => this.deleteOf(execution));
    const seconds = [...this.deletes.values()]
      .flatMap(({ sentAt, appliedAt }) => (appliedAt ? (appliedAt - sentAt) / 1_000 : []))
      .sort((a, b) => a - b);
    // Deletes that have not applied count as the slowest ones.
    const percentile = (share: number) => seconds[Math.floor(size * share)]?.toFixed(1) ?? 'never';
    return {
      'statements for a delete': (statements.length / size).toFixed(2),
      'delete applied, p50, s': percentile(0.5),
      'delete applied, p99, s': percentile(0.99),
      'deletes never applied': `${size - seconds.length} of ${size}`,
    };
  }
}

function percentServed(outcomes: Outcome[]): string {
  return String(Math.floor((100 * outcomes.filter(({ hasFailed }) => !hasFailed).length) / outcomes.length));
}

/**
 * Returns when the first STABLE_SECONDS without a failure begin. The outcomes are in the order of sending.
 */
function recoverySeconds(outcomes: Outcome[], perSecond: number): string {
  let first = 0;
  for (const [i, { hasFailed }] of outcomes.entries()) {
    if (hasFailed) first = i + 1;
    if (i - first >= STABLE_SECONDS * perSecond) return (first / perSecond).toFixed(0);
  }
  return `over ${AFTER_SECONDS - STABLE_SECONDS}`;
}
