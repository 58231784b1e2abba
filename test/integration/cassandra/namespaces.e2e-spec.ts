import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { withClient } from '../../harness/cassandra/node-client.js';
import { KaskProcess } from '../../harness/service/kask.js';

jest.setTimeout(120_000);

const WORKERS = 8;
const SESSIONS_OF_WORKER = 50;
const SESSIONS = '/sessions/v1/';
const ECHO = '/echoseen/v1/';

const { hosts, port, datacenter } = sharedCassandra();
let sessionstore: TestKeyspace;
let echostore: TestKeyspace;
let kask: KaskProcess;

beforeAll(async () => {
  sessionstore = await uniqueKeyspace();
  echostore = await uniqueKeyspace();
  const echo = { base_uri: ECHO, table: `${echostore.name}.values`, default_ttl: 31_536_000 };
  kask = await KaskProcess.start({
    cassandra: { hosts, port, keyspace: sessionstore.name, local_dc: datacenter },
    namespaces: { echo },
  });
});
afterAll(async () => {
  await kask?.stop();
  await sessionstore.drop();
  await echostore.drop();
});

/** Writes and reads sessions, and deletes every second one. Returns the number of responses by method and status. */
async function load(path: string): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  const send = async (method: string, key: string, body?: string): Promise<string> => {
    const answer = await fetch(kask.origin + path + key, { method, body });
    const name = `${method} ${answer.status}`;
    counts[name] = (counts[name] ?? 0) + 1;
    return answer.text();
  };
  const work = async (_: unknown, worker: number): Promise<void> => {
    for (let i = 0; i < SESSIONS_OF_WORKER; i++) {
      const key = `${worker}-${i}`;
      await send('PUT', key, path + key);
      expect(await send('GET', key)).toBe(path + key);
      if (i % 2) await send('DELETE', key);
    }
  };
  await Promise.all(Array.from({ length: WORKERS }, work));
  return counts;
}

it('one process serves two keyspaces at the same time, each with its sessions and expiry', async () => {
  const total = WORKERS * SESSIONS_OF_WORKER;
  const expected = { 'PUT 201': total, 'GET 200': total, 'DELETE 204': total / 2 };
  expect(await Promise.all([load(SESSIONS), load(ECHO)])).toEqual([expected, expected]);

  const ttls = ({ name }: TestKeyspace): Promise<number[]> =>
    withClient(
      hosts[0]!,
      { authentication: false },
      async (client) => {
        const { rows } = await client.execute(`SELECT TTL(value) AS ttl FROM ${name}."values"`);
        return rows.map(({ ttl }) => ttl as number);
      },
      port,
    );
  const [sessions, seen] = [await ttls(sessionstore), await ttls(echostore)];
  expect([sessions.length, seen.length]).toEqual([total / 2, total / 2]);
  expect(Math.max(...sessions)).toBeLessThanOrEqual(86_400);
  expect(Math.min(...seen)).toBeGreaterThan(31_500_000);
});
