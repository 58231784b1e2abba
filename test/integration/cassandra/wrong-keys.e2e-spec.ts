import path from 'node:path';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { SERVICE_ROLE } from '../../harness/cassandra/node-client.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilNotReady, untilReady, WITH_REASONS } from '../../harness/service/readiness.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);

const MARK = 'MARKEDSESSIONKEY';
const TABLE = 'kask."values"';
const directory = temporaryDirectory();
const writer = new KeyFileWriter();
const running: KaskProcess[] = [];
let cluster: CassandraCluster;

beforeAll(async () => {
  cluster = await CassandraCluster.start({ datacenters: { eqiad: 1, codfw: 1 }, authentication: true });
  await cluster.createSessionTables('kask');
  await cluster.createServiceRole('kask', ['values']);
});
afterAll(() => cluster?.stop());
afterEach(async () => {
  await stopAll();
  await eventually(() => cluster.execute(`TRUNCATE ${TABLE}`));
});

async function stopAll(): Promise<void> {
  for (const kask of running.splice(0)) {
    await kask.stop();
    expect(kask.stdout).not.toContain(MARK);
  }
}

const keyFileIn = (datacenter: string) => path.join(directory, datacenter);

/** The settings of a process with the documented role. `lines` are such as `value a, row a`, or `none`. */
function settingsIn(datacenter: string, lines: string): Record<string, unknown> {
  writer.write(keyFileIn(datacenter), lines.split(', '));
  return {
    ...WITH_REASONS,
    cassandra: { hosts: cluster.contactPoints, local_dc: datacenter, authentication: SERVICE_ROLE },
    encryption: lines === 'none' ? undefined : { key_file: keyFileIn(datacenter) },
  };
}

async function start(datacenter: string, lines: string, more = {}): Promise<KaskProcess> {
  running.push(await KaskProcess.start({ ...settingsIn(datacenter, lines), ...more }));
  return running.at(-1)!;
}

async function run(lines: string, ...args: string[]) {
  const command = KaskProcess.spawn(settingsIn('codfw', lines), { args });
  return { status: await command.exited, stdout: command.stdout };
}

async function store(kask: KaskProcess, name: string): Promise<void> {
  await untilReady(kask);
  await kask.http
    .put(kask.path(MARK + name))
    .send(name)
    .expect(201);
}

const expectStored = (kask: KaskProcess, name: string) =>
  eventually(() => kask.http.get(kask.path(MARK + name)).expect(200, Buffer.from(name)), 30_000);

/** Changes the key file, and returns the faults of the reload. */
async function reload(kask: KaskProcess, datacenter: string, lines: string): Promise<unknown> {
  const results = () => kask.logs().filter(({ msg }) => msg.includes('encryption keys'));
  const before = results().length;
  writer.write(keyFileIn(datacenter), lines.split(', '));
  await kask.waitForLog(() => results().length > before, 30_000);
  return results().at(-1)!.faults;
}

it('another datacenter refuses a wrong row secret, until the namespace is empty', async () => {
  await store(await start('eqiad', 'value a, row a'), 'ada');
  const wrong = await start('codfw', 'value a, row b');
  await untilNotReady(wrong, /`row a`.*`lost: \w{16}`/);
  await wrong.http
    .delete(wrong.path(`${MARK}ada`))
    .set('Kask-Final', 'true')
    .expect(503);
  expect(await run('value a, row b', 'doctor')).toMatchObject({
    status: 1,
    stdout: expect.stringMatching(/^fail +encryption keys: kask.values .*`row a`/m) as string,
  });
  // The process with the old keys still runs, but stores nothing.
  expect(await run('value a, row b', 'namespace', 'empty', 'other', '--yes')).toMatchObject({ status: 0 });
  await store(wrong, 'bob');
  await untilNotReady(running[0]!, /`row b`/);
});

it('a rolling rotation keeps every session, and its rollback stops at a key that is needed', async () => {
  const processes = {
    eqiad: await start('eqiad', 'value a, row a'),
    codfw: await start('codfw', 'value a, row a'),
  };
  const names: string[] = [];
  for (const values of ['value a, value b', 'value b, value a', 'value a, value b'])
    for (const [datacenter, kask] of Object.entries(processes)) {
      expect(await reload(kask, datacenter, `${values}, row a`)).toBeUndefined();
      await store(kask, names[names.push(`user${names.length}`) - 1]!);
    }
  for (const [datacenter, kask] of Object.entries(processes)) {
    expect(await reload(kask, datacenter, 'value a, row a')).toEqual([expect.stringContaining('`value b`')]);
    for (const name of names) await expectStored(kask, name);
  }
});

it('the sessions of the Go service keep Kask from encrypting without a move', async () => {
  await cluster.execute(`INSERT INTO ${TABLE} (key, value) VALUES ('${MARK}go', 0x676f) USING TTL 3600`);
  await untilNotReady(await start('eqiad', 'value a, row a'), /not encrypted.*`previous.key_file: none`/);
  expect((await run('value a, row a', 'doctor')).stdout).toMatch(/^fail +encryption keys: .*not encrypted/m);
  await expectStored(await start('codfw', 'none'), 'go');
  await stopAll();

  const moving = await start('eqiad', 'value a, row a', {
    previous: { key_file: 'none', until: '2000-01-01' },
  });
  await store(moving, 'ada');
  await expectStored(moving, 'go');
  await untilNotReady(await start('codfw', 'none'), /no key file/);
});

it('encrypted sessions without a record are found on any page of the sample', async () => {
  const kask = await start('eqiad', 'value a, row a');
  for (let i = 0; i < 40; i++) await store(kask, `user${i}`);
  expect(await reload(kask, 'eqiad', 'value b, value a, row a')).toBeUndefined();
  await store(kask, 'ada');
  await stopAll();
  await cluster.execute(`DELETE FROM ${TABLE} WHERE key = ?`, ['kask:keys\0']);
  for (const lines of ['value a, row a', 'value b, row a'])
    await untilNotReady(await start('eqiad', lines), /need the value key with the id/);
  expect((await run('value b, value a, row a', 'doctor')).stdout).toMatch(
    /^warn .*row secret is not checked/m,
  );
  await expectStored(await start('codfw', 'value b, value a, row a'), 'ada');
});

it('a process starts while Cassandra is down, and checks its keys before it serves', async () => {
  await store(await start('eqiad', 'value a, row a'), 'ada');
  await stopAll();
  for (const node of cluster.nodes) await cluster.terminate(node);
  const [right, wrong] = [await start('eqiad', 'value a, row a'), await start('codfw', 'none')];
  let isWaiting = true;
  const statuses = new Set<number>();
  const reads = eventually(async () => {
    statuses.add((await wrong.http.get(wrong.path(`${MARK}ada`))).status);
    expect(isWaiting).toBe(false);
  }, 240_000);
  await Promise.all(cluster.nodes.map((node) => cluster.restart(node)));
  await expectStored(right, 'ada');
  await untilNotReady(wrong, /no key file/, 60_000);
  isWaiting = false;
  await reads;
  expect([...statuses].filter((status) => status !== 504)).toEqual([503]);
});
