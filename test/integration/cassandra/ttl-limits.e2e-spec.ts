import { randomBytes } from 'node:crypto';
import { withClient } from '../../harness/cassandra/node-client.js';
import { sharedCassandra, uniqueKeyspace } from '../../harness/cassandra/shared-cluster.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';

jest.setTimeout(120_000);

const DAY = 86_400;
const TWENTY_YEARS = 630_720_000;
const { hosts, port, datacenter } = sharedCassandra();
let keyspace: string;
let kask: KaskProcess;

const execute = (cql: string) =>
  withClient(hosts[0]!, { authentication: false }, (client) => client.execute(cql), port);
const settingsWith = (more: object) => ({
  cassandra: { hosts, port, keyspace, local_dc: datacenter },
  ...more,
});

async function startOnNewTable(settings: object = {}): Promise<void> {
  keyspace = `kask_${randomBytes(6).toString('hex')}`;
  expect(await KaskProcess.spawn(settingsWith(settings), { args: ['schema', 'apply'] }).exited).toBe(0);
  kask = await KaskProcess.start(settingsWith(settings));
}

/** Writes and renews a session, checks that both got the TTL that it then has, and returns that TTL. */
async function grant(seconds?: number): Promise<number> {
  const headers = seconds ? { 'Kask-TTL': String(seconds) } : {};
  const ttls: number[] = [];
  for (const write of [kask.http.put(kask.path('key')).send('value'), kask.http.patch(kask.path('key'))]) {
    const written = await write.set(headers).expect(({ ok }) => expect(ok).toBe(true));
    const read = await kask.http.get(kask.path('key')).expect(200);
    ttls.push(...[written, read].map((response) => Number(response.get('kask-ttl'))));
  }
  expect(Math.max(...ttls) - Math.min(...ttls)).toBeLessThan(60);
  return ttls[0]!;
}

afterEach(async () => {
  await kask.stop();
  await execute(`DROP KEYSPACE ${keyspace}`);
});

it('a table from `schema apply` keeps a session of 30 days', async () => {
  await startOnNewTable();
  expect([await grant(30 * DAY), await grant(400 * DAY)]).toEqual([30 * DAY, 31 * DAY]);
});

it('an existing table limits the TTL to its gc_grace_seconds, also after ALTER TABLE', async () => {
  keyspace = (await uniqueKeyspace()).name;
  kask = await KaskProcess.start(settingsWith({}));
  expect(await grant(30 * DAY)).toBe(10 * DAY);
  await execute(`ALTER TABLE ${keyspace}."values" WITH gc_grace_seconds = ${60 * DAY}`);
  await eventually(async () => expect(await grant(400 * DAY)).toBe(60 * DAY), 60_000, 500);
});

it.each([
  ['max_ttl', TWENTY_YEARS],
  ['default_ttl', undefined],
])('a %s of 20 years keeps sessions until January 2038', async (setting, wanted) => {
  await startOnNewTable({ [setting]: TWENTY_YEARS });
  const expiry = new Date(Date.now() + (await grant(wanted)) * 1000);
  expect(expiry.toISOString()).toMatch(/^2038-01-18/);
  await kask.http.delete(kask.path('key')).expect(204);
  await kask.http.get(kask.path('key')).expect(404);
});
