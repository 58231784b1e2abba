import { CassandraCluster } from '../harness/cassandra/cluster.js';
import { eventually } from '../harness/cassandra/poll.js';
import { KaskProcess } from '../harness/kask.js';
import { send } from '../harness/send.js';

jest.setTimeout(300_000);

const SESSIONS = 900;
const ROUNDS = 5;

let cluster: CassandraCluster;
let kask: KaskProcess;

beforeAll(async () => {
  cluster = await CassandraCluster.start({
    datacenters: { eqiad: 1 },
    // The node refuses requests that have waited for 100 ms, and executes one at a time.
    yaml: { native_transport_timeout: '100ms', native_transport_max_threads: 1 },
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
  for (let round = 0; round < ROUNDS; round++) await Promise.all(urls.map(renew));
  expect([...answers].sort()).toEqual(['absent: 404', 'stored: 204']);
  expect(refused).toBeGreaterThan(0);
});
