import { KEY_RECORD_KEY } from '../../../src/modules/storage/cassandra/statements/statements.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { withClient } from '../../harness/cassandra/node-client.js';
import { KaskProcess } from '../../harness/service/kask.js';

jest.setTimeout(120_000);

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

it('one process serves two keyspaces, each with its sessions and expiry', async () => {
  for (const path of [SESSIONS, ECHO]) await kask.http.put(`${path}key`).send(path).expect(201);
  for (const path of [SESSIONS, ECHO]) await kask.http.get(`${path}key`).expect(200, Buffer.from(path));

  const ttls = ({ name }: TestKeyspace): Promise<number[]> =>
    withClient(
      hosts[0]!,
      { authentication: false },
      async (client) => {
        const { rows } = await client.execute(`SELECT key, TTL(value) AS ttl FROM ${name}."values"`);
        return rows.filter(({ key }) => key !== KEY_RECORD_KEY).map(({ ttl }) => ttl as number);
      },
      port,
    );
  const [sessions, seen] = [await ttls(sessionstore), await ttls(echostore)];
  expect([sessions.length, seen.length]).toEqual([1, 1]);
  expect(Math.max(...sessions)).toBeLessThanOrEqual(86_400);
  expect(Math.min(...seen)).toBeGreaterThan(31_500_000);
  await kask.http.delete(`${ECHO}key`).expect(204);
  expect([(await ttls(sessionstore)).length, await ttls(echostore)]).toEqual([1, []]);
});
