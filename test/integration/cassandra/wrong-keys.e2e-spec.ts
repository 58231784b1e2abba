import { appendFileSync } from 'node:fs';
import path from 'node:path';
import request from 'supertest';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { SERVICE_ROLE } from '../../harness/cassandra/node-client.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { readiness, untilNotReady, untilReady, WITH_REASONS } from '../../harness/service/readiness.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);

const MARK = 'MARKEDSESSIONKEY';
const TABLE = 'kask."values"';
const RECORD_KEY = 'kask:keys\0';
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

async function storeAndDelete(kask: KaskProcess): Promise<void> {
  await store(kask, 'visitor');
  await eventually(async () => expect(await readRecord()).toMatch(/:b\b/));
  await kask.http.delete(kask.path(`${MARK}visitor`)).expect(204);
  await kask.stop();
}

async function readRecord(): Promise<string> {
  const { rows } = await cluster.execute(`SELECT value FROM ${TABLE} WHERE key = ?`, [RECORD_KEY]);
  return String(rows[0]?.value);
}

/** Waits until a process has found other keys in the record, and checks that it still serves. */
async function expectConflict(kask: KaskProcess): Promise<void> {
  await eventually(async () => {
    await kask.http.get(kask.path('absent')).expect(404);
    const { text } = await request(kask.management).get('/metrics');
    expect(text).toMatch(/^kask_storage_key_conflicts_total [1-9]/m);
  }, 20_000);
  await store(kask, 'after');
}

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
  await expectConflict(running[0]!);
});

describe('a site keeps serving, and starts again,', () => {
  const SITE = 'value a, row a';
  let site: KaskProcess;

  beforeEach(async () => {
    await store((site = await start('eqiad', SITE)), 'ada');
    await eventually(async () => expect(await readRecord()).toContain(':a '));
  });

  async function expectRestart(name: string): Promise<void> {
    await stopAll();
    expect((await run(SITE, 'doctor')).stdout).toMatch(/^ok +encryption keys: /m);
    await expectStored(await start('codfw', SITE), name);
    await untilNotReady(await start('eqiad', 'value a, row c'), /`row a`/);
  }

  it('after a process has got in after a TRUNCATE', async () => {
    await cluster.execute(`TRUNCATE ${TABLE}`);
    await storeAndDelete(await start('codfw', 'value b, row b'));
    await expectConflict(site);
    await expectRestart('after');
  });

  it('after a process has got in with the `lost` line from its log', async () => {
    const staging = await start('codfw', 'value b, row b');
    await untilNotReady(staging, /lost: /);
    appendFileSync(keyFileIn('codfw'), /lost: \w+/.exec((await readiness(staging)).reason!)![0]);
    await storeAndDelete(staging);
    await expectConflict(site);
    await expectRestart('ada');
  });

  it('after a client of the Go service has overwritten the record', async () => {
    const forged = Buffer.from('never 00000000000000bb:b 00000000000000cc:b\nnever - -\n');
    await cluster.execute(`INSERT INTO ${TABLE} (key, value) VALUES (?, ?)`, [RECORD_KEY, forged]);
    await expectConflict(site);
    await eventually(async () => expect(await readRecord()).toContain(':a '));
    await expectRestart('ada');
  });

  it('after a canary with one more value key', async () => {
    await storeAndDelete(await start('codfw', `value b, ${SITE}`));
    await expectRestart('ada');
  });
});

it('`previous` is needed until a session without expiry is deleted, for doctor and for a start', async () => {
  const old = await start('eqiad', 'none', { default_ttl: 0 });
  await store(old, 'ada');
  await eventually(async () => expect(await readRecord()).toContain('never'));
  await stopAll();
  const move = { previous: { key_file: 'none', until: '2000-01-01' } };
  async function doctor(): Promise<string> {
    const command = KaskProcess.spawn(
      { ...settingsIn('codfw', 'value a, row a'), ...move },
      { args: ['doctor'] },
    );
    await command.exited;
    return command.stdout;
  }
  const moving = await start('eqiad', 'value a, row a', move);
  await store(moving, 'bob');
  const finished = await start('codfw', 'value a, row a');
  await untilNotReady(finished, /without expiry that are not encrypted/);
  expect(await doctor()).toMatch(/^ok +previous: needed/m);
  await moving.http.delete(moving.path(`${MARK}ada`)).expect(204);
  expect(await doctor()).toMatch(/^warn +previous: not needed/m);
  await expectStored(finished, 'bob');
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
  await cluster.execute(`DELETE FROM ${TABLE} WHERE key = ?`, [RECORD_KEY]);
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
