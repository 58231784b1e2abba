import { setTimeout as sleep } from 'node:timers/promises';
import { OPCODE } from '../harness/cassandra/frames.js';
import { MisbehavingNode } from '../harness/cassandra/misbehaving-node.js';
import { patiently } from '../harness/poll.js';
import { KaskProcess } from '../harness/service/kask.js';
import { metric } from '../harness/monitoring/metrics.js';
import { readiness, untilReady } from '../harness/service/readiness.js';
import { send } from '../harness/http/send.js';

jest.setTimeout(300_000);

const ADDRESSES = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
const MS_PER_STATEMENT = 30;
const CAPACITY = (ADDRESSES.length * 1_000) / MS_PER_STATEMENT;
const PROCESSES = 8;
const SETTLE_SECONDS = 30;
const MEASURED_SECONDS = 30;
const LOST_STORAGE = /storage does not serve|Cassandra node is down|using a remote datacenter/;

const processes: KaskProcess[] = [];
const nodes: MisbehavingNode[] = [];

// The nodes are simulated: the rate limit of Cassandra does not hold a busy connection to its rate, and without a limit the
// processors of the machine would be the bottleneck.
beforeAll(async () => {
  for (const address of ADDRESSES) nodes.push(await MisbehavingNode.start({ address, port: nodes[0]?.port }));
  nodes.forEach(slowDown);
  // The overload must not spread to this datacenter.
  nodes.push(
    await MisbehavingNode.start({ address: '127.0.0.4', port: nodes[0]?.port, datacenter: 'codfw' }),
  );
  for (const node of nodes) {
    node.peers = nodes.filter((peer) => peer !== node);
    node.rows.set('session', Buffer.from('Ada'));
  }
});
afterAll(async () => {
  await Promise.all(processes.map((kask) => kask.kill()));
  await Promise.all(nodes.map((node) => node.stop()));
});

/** Lets a node execute one statement at a time, in the order of arrival, also if its client no longer waits. */
function slowDown(node: MisbehavingNode): void {
  let busyUntil = 0;
  node.on(OPCODE.execute, (message, connection) => {
    busyUntil = Math.max(busyUntil, performance.now()) + MS_PER_STATEMENT;
    setTimeout(() => node.answer(message, connection), busyUntil - performance.now()).unref();
  });
}

async function scaleTo(count: number): Promise<void> {
  const cassandra = { hosts: ADDRESSES, port: nodes[0]!.port, local_dc: 'eqiad' };
  while (processes.length < count) processes.push(await KaskProcess.start({ cassandra }));
  for (const kask of processes) await untilReady(kask);
  for (const kask of processes)
    await patiently(async () => expect(await metric(kask, 'kask_cassandra_remote_caught_up')).toBe(1));
}

/** Starts reads at a constant rate, however long the answers take. Resolves with the statuses, by the second of their start. */
async function read(perSecond: number, seconds: number): Promise<number[][]> {
  const startedAt = performance.now();
  const answers: Promise<number>[] = [];
  for (let i = 0; i < perSecond * seconds; i++) {
    const waitMs = startedAt + (i * 1_000) / perSecond - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    answers.push(send(processes[i % processes.length]!.url('session')).then(({ status }) => status));
  }
  const statuses = await Promise.all(answers);
  return Array.from({ length: seconds }, (_, i) => statuses.slice(i * perSecond, (i + 1) * perSecond));
}

it.each([
  { count: 1, offered: 330 },
  { count: PROCESSES, offered: 330 },
  { count: PROCESSES, offered: 135 },
])(
  '$count processes stay ready, and serve what they can of $offered reads a second (overload)',
  async (load) => {
    await scaleTo(load.count);
    const earlierLines = processes.map((kask) => kask.logs().length);

    const seconds = await read(load.offered, SETTLE_SECONDS + MEASURED_SECONDS);

    const servedBySecond = seconds.map((statuses) => statuses.filter((status) => status === 200).length);
    const served =
      servedBySecond.slice(SETTLE_SECONDS).reduce((sum, count) => sum + count) / MEASURED_SECONDS;
    process.stdout.write(
      `overload, ${load.count} processes, ${load.offered} offered: ${served.toFixed(0)} of ${CAPACITY} ` +
        `served a second; by second: ${servedBySecond.join(' ')}\n`,
    );
    expect([200, 503, 504]).toEqual(expect.arrayContaining([...new Set(seconds.flat())]));
    const lines = processes.flatMap((kask, i) => kask.logs().slice(earlierLines[i]));
    expect(lines.filter(({ msg }) => LOST_STORAGE.test(msg))).toEqual([]);
    for (const kask of processes) expect((await readiness(kask)).status).toBe(200);
    expect(served).toBeGreaterThanOrEqual(0.8 * CAPACITY);
  },
);
