import { setTimeout as sleep } from 'node:timers/promises';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { send } from '../../harness/http/send.js';

jest.setTimeout(300_000);

const SESSIONS = 900;
const ROUNDS = 5;
const QUEUE_MS = 100;

let cluster: CassandraCluster;
let kask: KaskProcess;

beforeAll(async () => {
  cluster = await CassandraCluster.start({
    datacenters: { eqiad: 1 },
    // The node refuses requests that have waited for so long, and executes one at a time.
    yaml: { native_transport_timeout: `${QUEUE_MS}ms`, native_transport_max_threads: 1 },
  });
  await cluster.createSessionTables('sessions');
  kask = await KaskProcess.start({
    cassandra: { hosts: cluster.contactPoints, keyspace: 'sessions', local_dc: 'eqiad' },
  });
});

afterAll(async () => {
  await kask?.stop();
  await cluster?.stop();
});

it('no request gets the answer to another one while Cassandra refuses some', async () => {
  const urls = Array.from({ length: SESSIONS }, (_, i) => kask.url(`session:${i}`));
  const stored = new Set(urls.filter((_, i) => i % 2 === 0));
  for (const url of stored)
    await eventually(async () => expect((await send(url, { method: 'PUT', body: 'Ada' })).status).toBe(201));

  const answers = new Set<string>();
  let refused = 0;
  const renew = async (url: string): Promise<void> => {
    const { status } = await send(url, { method: 'PATCH' });
    if (status === 0 || status >= 500) refused++;
    else answers.add(`${stored.has(url) ? 'stored' : 'absent'}: ${status}`);
  };
  for (let round = 0; round < ROUNDS || refused === 0; round++) {
    const renewals = urls.map(renew);
    // A pause of the node makes the requests in its queue wait too long, however fast the machine is.
    await Promise.race(renewals);
    cluster.freeze(cluster.nodes[0]!);
    await sleep(2 * QUEUE_MS);
    cluster.thaw(cluster.nodes[0]!);
    await Promise.all(renewals);
  }
  process.stdout.write(`${refused} requests were refused\n`);
  expect([...answers].sort()).toEqual(['absent: 404', 'stored: 204']);
});
