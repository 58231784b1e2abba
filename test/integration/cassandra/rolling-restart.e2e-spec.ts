import { ServicePool } from '../../faults/service-pool.js';
import { sharedCassandra, uniqueKeyspace } from '../../harness/cassandra/shared-cluster.js';
import { send } from '../../harness/http/send.js';

const CLIENTS = 8;

it('a rolling restart fails no request of clients that follow readiness', async () => {
  const { hosts, port, datacenter } = sharedCassandra();
  const keyspace = await uniqueKeyspace();
  const cassandra = { hosts, port, local_dc: datacenter, keyspace: keyspace.name };
  const pool = new ServicePool(() => ({ cassandra }));
  for (let i = 0; i < 2; i++) await pool.start();
  await pool.untilReady();

  const statuses: string[] = [];
  let isStopped = false;
  const request = async (method: string, key: string): Promise<void> => {
    const body = method === 'PUT' ? 'value' : undefined;
    const { status, error } = await send(pool.url(key), { method, body });
    statuses.push(`${method} ${error ?? status}`);
  };
  const clients = Array.from({ length: CLIENTS }, async (_, client) => {
    for (let i = 0; !isStopped || statuses.length <= 500; i++)
      for (const method of ['PUT', 'GET', 'DELETE']) await request(method, `client${client}:${i}`);
  });
  for (const kask of [...pool.processes]) {
    await pool.stop(kask);
    await pool.start();
    await pool.untilReady();
  }
  isStopped = true;
  await Promise.all(clients);
  await pool.kill();
  await keyspace.drop();

  expect([...new Set(statuses)].sort()).toEqual(['DELETE 204', 'GET 200', 'PUT 201']);
  expect(statuses.length).toBeGreaterThan(500);
}, 120_000);
