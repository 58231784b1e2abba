import { setTimeout as sleep } from 'node:timers/promises';
import { CassandraCluster } from '../harness/cassandra/cluster.js';
import { eventually } from '../harness/cassandra/poll.js';
import { KaskProcess } from '../harness/kask.js';
import { readiness, untilReady } from '../harness/readiness.js';
import { send } from '../harness/send.js';

jest.setTimeout(300_000);

const NODES = 3;
const REQUESTS_PER_NODE = 33;
const CAPACITY = NODES * REQUESTS_PER_NODE;
const PROCESSES = 8;
const SETTLE_SECONDS = 30;
const MEASURED_SECONDS = 30;
const LOST_STORAGE = /storage does not serve|Cassandra node is down/;

const processes: KaskProcess[] = [];
let cluster: CassandraCluster;

beforeAll(async () => {
  // The nodes delay requests above this rate, so that the processors of the machine are not the bottleneck.
  const yaml = {
    native_transport_rate_limiting_enabled: true,
    native_transport_max_requests_per_second: REQUESTS_PER_NODE,
  };
  cluster = await CassandraCluster.start({ datacenters: { eqiad: NODES }, yaml });
  await cluster.createSessionTables('sessions');
});
afterAll(async () => {
  await Promise.all(processes.map((kask) => kask.kill()));
  await cluster?.stop();
});

async function scaleTo(count: number): Promise<void> {
  const cassandra = { hosts: cluster.contactPoints, keyspace: 'sessions', local_dc: 'eqiad' };
  while (processes.length < count) processes.push(await KaskProcess.start({ cassandra }));
  for (const kask of processes) await untilReady(kask);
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
    const write = () => send(processes[0]!.url('session'), { method: 'PUT', body: 'Ada' });
    await eventually(async () => expect((await write()).status).toBe(201));
    const earlierLines = processes.map((kask) => kask.logs().length);

    const seconds = await read(load.offered, SETTLE_SECONDS + MEASURED_SECONDS);

    const servedBySecond = seconds.map((statuses) => statuses.filter((status) => status === 200).length);
    const served =
      servedBySecond.slice(SETTLE_SECONDS).reduce((sum, count) => sum + count) / MEASURED_SECONDS;
    process.stdout.write(
      `overload, ${load.count} processes, ${load.offered} offered: ${served.toFixed(0)} of ${CAPACITY} ` +
        `served a second; by second: ${servedBySecond.join(' ')}\n`,
    );
    expect(seconds.flat().filter((status) => ![200, 503, 504].includes(status))).toEqual([]);
    const lines = processes.flatMap((kask, i) => kask.logs().slice(earlierLines[i]));
    expect(lines.filter(({ msg }) => LOST_STORAGE.test(msg))).toEqual([]);
    for (const kask of processes) expect((await readiness(kask)).status).toBe(200);
    expect(served).toBeGreaterThanOrEqual(0.8 * CAPACITY);
  },
);
