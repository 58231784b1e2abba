import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Redis } from '../../src/commands/import/redis.js';
import { eventually } from '../harness/cassandra/poll.js';
import { type Certificates, createCertificates } from '../harness/certificates.js';
import { freePorts } from '../harness/free-ports.js';
import { KaskProcess } from '../harness/kask.js';
import { coreClient, MediaWiki } from '../harness/mediawiki.js';
import { RedisServer } from '../harness/redis-server.js';
import { REPOSITORY } from '../harness/repository.js';
import { KeyFileWriter } from '../harness/key-file-writer.js';
import { openBackend, type SessionBackend } from '../harness/session-backend.js';

jest.setTimeout(180_000);

/** Part of every session id. No output may contain it. */
const SECRET = 'c0ffee';
const PASSWORD = 'correct horse battery staple';
const DAY = 86_400;
/** The `hmac_key` of the test wiki. */
const HMAC_KEY = 'a key of the test wiki';

interface Run {
  status: number | null;
  stdout: string;
  stderr: string;
  /** The summary, by label. */
  counts: Record<string, number>;
}

let directory: string;
let redis: RedisServer;
let client: Redis;
beforeAll(async () => {
  directory = mkdtempSync(path.join(tmpdir(), 'kask-import-'));
  redis = await RedisServer.start();
  client = await Redis.open(new URL(redis.url));
});
afterAll(async () => {
  client?.close();
  await redis?.stop();
  rmSync(directory, { recursive: true, force: true });
});
beforeEach(() => client.send('FLUSHALL'));

const nameOf = (id: number | string): string => `PHPREDIS_SESSION:${SECRET}${id}`;

async function fill(count: number, ttl = DAY): Promise<void> {
  const ids = Array.from({ length: count }, (_, id) => id);
  await Promise.all(ids.map((id) => client.send('SET', nameOf(id), `value ${id}`, 'EX', String(ttl))));
}

function start(settings: object, args: string[] = [], env: Record<string, string> = {}): KaskProcess {
  const from = args.includes('--from') ? [] : ['--from', redis.url];
  return KaskProcess.spawn({ ...settings }, { args: ['import', ...from, ...args], env });
}

async function finish(kask: KaskProcess): Promise<Run> {
  const status = await kask.exited;
  const { stdout, stderr } = kask;
  expect(stdout + stderr).not.toContain(SECRET);
  expect(stdout + stderr).not.toContain(PASSWORD);
  const lines = [...stdout.matchAll(/^ +([\d,]+) {1,3}(.+)$/gm)];
  const counts = lines.map(
    ([, count = '', label = '']) => [label, Number(count.replaceAll(',', ''))] as const,
  );
  return { status, stdout, stderr, counts: Object.fromEntries(counts) };
}

const run = (...given: Parameters<typeof start>): Promise<Run> => finish(start(...given));

function embedded(name: string) {
  return { storage: 'embedded', embedded: { path: path.join(directory, name) } };
}

/** Runs the service with these settings while `use` runs. */
async function serving<T>(settings: object, use: (kask: KaskProcess) => Promise<T>): Promise<T> {
  const kask = await KaskProcess.start({ ...settings });
  try {
    return await use(kask);
  } finally {
    await kask.stop();
  }
}

async function read(kask: KaskProcess, key: string): Promise<{ status: number; value: string; ttl: number }> {
  const answer = await fetch(kask.url(key));
  return { status: answer.status, value: await answer.text(), ttl: Number(answer.headers.get('kask-ttl')) };
}

it('reads and counts with --dry-run, and writes nothing', async () => {
  await fill(1_000);
  const state = path.join(directory, 'dry.state');
  const { status, stdout, counts } = await run(embedded('dry'), ['--dry-run', '--state', state]);
  expect(counts).toEqual({ seen: 1_000, 'would be imported': 1_000 });
  expect(stdout).toMatch(/^ok {4}import: [\d.]+ s, [\d,]+ sessions per second$/m);
  expect(status).toBe(0);
  expect([existsSync(path.join(directory, 'dry')), existsSync(state)]).toEqual([false, false]);
});

it('suggests the prefix of a Redis Cluster if no name matches', async () => {
  await client.send('SET', `PHPREDIS_CLUSTER_SESSION:${SECRET}`, 'v');
  const { status, stdout } = await run(embedded('none'));
  expect(stdout).toMatch(/^warn {2}import: .* --match 'PHPREDIS_CLUSTER_SESSION:\*'$/m);
  expect(status).toBe(1);
});

it('counts what it does not import by reason', async () => {
  await fill(10);
  await client.send('SET', nameOf('forever'), 'v');
  await client.send('SET', nameOf('long'), 'v', 'EX', '63072000');
  await client.send('SET', nameOf('large'), 'v'.repeat(2_000), 'EX', '60');
  await client.send('SET', nameOf('fits'), 'v'.repeat(1_000), 'EX', '60');
  await client.send('SET', nameOf('empty'), '');
  await client.send('SET', `${nameOf('1')}_LOCK`, 'pid', 'EX', '60');
  await client.send('LPUSH', nameOf('list'), 'v');
  await client.send('SET', Buffer.concat([Buffer.from(nameOf('')), Buffer.from([0xff])]), 'v');
  await client.send('SET', nameOf('k'.repeat(1_100)), 'v');
  await client.send('SET', `another:${SECRET}`, 'v');
  const { status, counts } = await run({ ...embedded('odd'), max_value_bytes: 1_000, default_ttl: 600 });
  expect(counts).toEqual({
    seen: 19,
    imported: 13,
    'without a TTL, which got default_ttl': 1,
    'with a TTL longer than max_ttl, which got max_ttl': 1,
    'locks, not sessions (_LOCK, :lock)': 1,
    empty: 1,
    'too large (max_value_bytes)': 1,
    'not of the type string': 1,
    'with a key that Kask does not accept': 2,
  });
  expect(status).toBe(1);
});

it('uses the TTLs and the size limit of the namespace of each session', async () => {
  await fill(1, 3_600);
  await client.send('SET', nameOf('bot'), 'v'.repeat(2_000));
  await client.send('SET', nameOf('large'), 'v'.repeat(2_000));
  const bots = { keys: ['*bot'], default_ttl: 600, max_value_bytes: 2_000 };
  const settings = {
    ...embedded('namespaces'),
    max_value_bytes: 1_000,
    namespaces: { bots, other: { default_ttl: 1_800, max_ttl: 1_800 } },
  };
  const { counts } = await run(settings);
  expect(counts).toMatchObject({ imported: 2, 'too large (max_value_bytes)': 1 });
  await serving(settings, async (kask) => {
    const ttls = await Promise.all(['bot', 0].map(async (id) => (await read(kask, nameOf(id))).ttl));
    expect(ttls.map((ttl) => Math.ceil(ttl / 600) * 600)).toEqual([600, 1_800]);
  });
});

it('replaces prefixes of names, and encrypts values if the service does', async () => {
  await fill(3);
  const key_file = path.join(directory, 'keys');
  new KeyFileWriter().write(key_file, ['row a', 'value a']);
  const settings = { ...embedded('encrypted'), encryption: { key_file } };
  expect((await run(settings, ['--strip', 'PHPREDIS_SESSION:', '--add', 'php:'])).status).toBe(0);
  expect(readFileSync(path.join(directory, 'encrypted', 'data.mdb')).includes('value 1')).toBe(false);
  await serving(settings, async (kask) => {
    expect((await read(kask, `php:${SECRET}2`)).value).toBe('value 2');
    expect((await read(kask, nameOf(2))).status).toBe(404);
  });
});

it('shows a progress bar on a terminal, and plain lines elsewhere', async () => {
  await fill(2_000);
  const config = path.join(directory, 'bar.yaml');
  writeFileSync(config, JSON.stringify(embedded('bar')));
  const main = path.join(REPOSITORY, 'dist/main.js');
  const command = `${main} import --config ${config} --from ${redis.url} --rate 2000`;
  const { stdout, status } = spawnSync('script', ['-qec', command, '/dev/null'], { encoding: 'utf8' });
  expect(status).toBe(0);
  expect(stdout).toMatch(/\r\x1b\[K.*\[#+-+\] +\d+ % {2}[\d,]+ seen, [\d,]+\/s, \d+ s left/);
  expect(stdout).toMatch(/2,000 imported/);
  expect(stdout).not.toContain(SECRET);
  expect((await run(embedded('lines'))).stdout).not.toContain('\x1b');
});

describe('an interrupted import with --state', () => {
  const state = (): string => path.join(directory, 'state');
  const args = (): string[] => ['--state', state(), '--rate', '2000'];
  const saved = () =>
    JSON.parse(readFileSync(state(), 'utf8')) as { cursor: string; counts: { imported: number } };

  async function startHalf(settings: object): Promise<KaskProcess> {
    await fill(8_000);
    const kask = start(settings, args());
    await eventually(() => {
      if (!kask.isRunning) throw new Error(kask.stdout + kask.stderr);
      return saved().cursor === '0' ? Promise.reject(new Error('no page is complete')) : Promise.resolve();
    });
    return kask;
  }

  it('continues after kill -9, and imports every session', async () => {
    const settings = embedded('killed');
    await (await startHalf(settings)).kill();
    expect(saved().counts.imported).toBeLessThan(8_000);
    expect(saved().counts.imported).toBeGreaterThan(0);
    const { status, stdout, counts } = await run(settings, args());
    expect(status).toBe(0);
    expect(stdout).toMatch(/^ok {4}state: continues at \d+ %$/m);
    expect(counts.imported).toBeGreaterThanOrEqual(8_000);
    expect(existsSync(state())).toBe(false);
    await serving(settings, async (kask) => {
      const metrics = await (await fetch(`${kask.origin}/metrics`)).text();
      expect(metrics).toMatch(/^kask_embedded_sessions 8000$/m);
      expect(await read(kask, nameOf(7_999))).toMatchObject({ status: 200, value: 'value 7999' });
    });
  });

  it('exits with 75 after SIGTERM, and continues', async () => {
    const settings = embedded('stopped');
    const first = await startHalf(settings);
    first.signal('SIGTERM');
    const { status, stdout } = await finish(first);
    expect(status).toBe(75);
    expect(stdout).toMatch(/^warn {2}import: stopped after .+ -> run the same command again$/m);
    expect((await run(settings, args())).status).toBe(0);
  });

  it('starts from the beginning if Redis was restarted, and refuses the state of another import', async () => {
    const settings = embedded('again');
    await (await startHalf(settings)).kill();
    const refused = { status: 64, stderr: expect.stringContaining('with other options') as string };
    expect(await run(embedded('elsewhere'), args())).toMatchObject(refused);
    expect(await run(settings, args(), { KASK_IMPORT_HMAC_KEY: 'another' })).toMatchObject(refused);
    writeFileSync(state(), JSON.stringify({ ...saved(), redis: 'another' }));
    const { status, stdout, counts } = await run(settings, ['--state', state()]);
    expect(status).toBe(0);
    expect(stdout).toMatch(/^warn {2}state: Redis was restarted/m);
    expect(counts).toEqual({ seen: 8_000, imported: 8_000 });
  });

  it('does not overwrite a file that is not a state', async () => {
    writeFileSync(state(), 'precious');
    const stderr = expect.stringContaining('is not the state of an import') as string;
    expect(await run(embedded('other'), args())).toMatchObject({ status: 64, stderr });
    expect(readFileSync(state(), 'utf8')).toBe('precious');
  });
});

it('exits with 69 without a Redis or without the storage', async () => {
  const [port] = await freePorts(1);
  await serving(embedded('busy'), async (kask) => {
    for (const [from, fault] of [
      [
        `redis://127.0.0.1:${port}`,
        /^fail {2}redis 127\.0\.0\.1:\d+: .*ECONNREFUSED.* -> run the same command/m,
      ],
      [kask.origin.replace('http', 'redis'), /does not speak the Redis protocol/],
      [redis.url, /^fail {2}storage: .*is in use by process/m],
    ] as const) {
      const { status, stdout } = await run(embedded('busy'), ['--from', from]);
      expect({ status, stdout }).toEqual({ status: 69, stdout: expect.stringMatching(fault) });
    }
  });
});

describe('a Redis with a password', () => {
  let guarded: RedisServer;
  let certificates: Certificates;
  let tlsPort: number;
  const importing = (user: string, env: Record<string, string>): Promise<Run> =>
    run(embedded('guarded'), ['--from', `redis://${user}127.0.0.1:${guarded.port}`], env);

  beforeAll(async () => {
    certificates = createCertificates({ addresses: ['127.0.0.1'] });
    [tlsPort] = (await freePorts(1)) as [number];
    const { ca, serverCertificate, serverKey } = certificates;
    const files = [
      '--tls-cert-file',
      serverCertificate,
      '--tls-key-file',
      serverKey,
      '--tls-ca-cert-file',
      ca,
    ];
    guarded = await RedisServer.start('--requirepass', PASSWORD, '--tls-port', String(tlsPort), ...files);
    const operator = await Redis.open(new URL(guarded.url), { password: PASSWORD });
    await operator.send('SET', nameOf(1), 'value 1');
    const permissions = ['+info', '+select', '+scan', '+getrange', '+pttl'];
    await operator.send('ACL', 'SETUSER', 'reader', 'on', `>${PASSWORD}`, '~*', ...permissions);
    await operator.send('ACL', 'SETUSER', 'stranger', 'on', `>${PASSWORD}`, '~*', '+info', '+scan');
    operator.close();
  });
  afterAll(async () => {
    await guarded?.stop();
    rmSync(certificates.directory, { recursive: true });
  });

  it.each<[string, string, Record<string, string>, RegExp]>([
    ['no password', '', {}, /^fail {2}redis .+: NOAUTH .+ -> see KASK_IMPORT_PASSWORD/m],
    ['a wrong password', '', { KASK_IMPORT_PASSWORD: 'wrong' }, /^fail {2}redis .+: WRONGPASS /m],
    [
      'a user without permissions',
      'stranger@',
      { KASK_IMPORT_PASSWORD: PASSWORD },
      /NOPERM .*'(?:getrange|pttl)' command -> .*\+getrange/,
    ],
  ])('exits with 77 for %s', async (_, user, env, fault) => {
    const { status, stdout } = await importing(user, env);
    expect({ status, stdout }).toEqual({ status: 77, stdout: expect.stringMatching(fault) });
  });

  it('takes the password from the environment or a file, and the user from the URL', async () => {
    const file = path.join(directory, 'password');
    writeFileSync(file, `${PASSWORD}\n`);
    for (const [variable, value] of [
      ['KASK_IMPORT_PASSWORD', PASSWORD],
      ['KASK_IMPORT_PASSWORD_FILE', file],
    ] as const)
      for (const user of ['', 'reader@']) {
        const { status, stdout, counts } = await importing(user, { [variable]: value });
        expect({ status, counts }).toMatchObject({ status: 0, counts: { imported: 1 } });
        expect(stdout).not.toContain('unknown variable');
      }
  });

  it('connects with TLS, and verifies the certificate', async () => {
    const { ca, clientCertificate, clientKey, strangerCa } = certificates;
    const env = { KASK_IMPORT_PASSWORD: PASSWORD };
    const tls = ['--from', `rediss://127.0.0.1:${tlsPort}`, '--cert', clientCertificate, '--key', clientKey];
    const trusted = await run(embedded('guarded'), [...tls, '--ca', ca], env);
    expect(trusted).toMatchObject({ status: 0, counts: { imported: 1 } });
    const distrusted = await run(embedded('guarded'), [...tls, '--ca', strangerCa], env);
    expect(distrusted.status).toBe(69);
    expect(distrusted.stdout).toMatch(/^fail {2}redis .+certificate/m);
  });
});

describe.each(['embedded', 'cassandra'] as const)('into the %s store', (store) => {
  let backend: SessionBackend;
  beforeAll(async () => (backend = await openBackend(store)));
  afterAll(() => backend?.close());

  it('keeps newer sessions and deletes, and copies bytes and TTLs', async () => {
    const bytes = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
    await fill(500, 5_000);
    await client.send('SET', nameOf('bytes'), bytes, 'PX', '4999001');
    await serving(backend.settings, async (kask) => {
      await fetch(kask.url(nameOf(1)), { method: 'POST', body: 'newer' });
      if (store === 'cassandra') await fetch(kask.url(nameOf(2)), { method: 'DELETE' });
    });
    expect(await run(backend.settings)).toMatchObject({ status: 0, counts: { imported: 501 } });
    await serving(backend.settings, async (kask) => {
      expect((await read(kask, nameOf(1))).value).toBe('newer');
      if (store === 'cassandra') expect((await read(kask, nameOf(2))).status).toBe(404);
      const { value, ttl } = await read(kask, nameOf(3));
      expect(value).toBe('value 3');
      expect(ttl).toBeLessThanOrEqual(5_000);
      expect(ttl).toBeGreaterThan(4_500);
      const copied = await (await fetch(kask.url(nameOf('bytes')))).arrayBuffer();
      expect(Buffer.from(copied).equals(bytes)).toBe(true);
      await fetch(kask.url(nameOf(3)), { method: 'DELETE' });
      await fetch(kask.url(nameOf(4)), { method: 'PUT', body: 'written after the import' });
    });
    expect((await run(backend.settings)).status).toBe(0);
    await serving(backend.settings, async (kask) => {
      if (store === 'cassandra') expect((await read(kask, nameOf(3))).status).toBe(404);
      expect((await read(kask, nameOf(4))).value).toBe('written after the import');
    });
  });
});

describe('sessions of MediaWiki', () => {
  const VALUE =
    'a:2:{s:4:"data";a:2:{s:8:"wsUserID";i:1;s:10:"wsUserName";s:6:"Žofie";}s:8:"metadata";a:0:{}}';
  const userName = { base64: Buffer.from('Žofie').toString('base64') };
  const KEY = `testwiki:MWSession:${SECRET}`;
  let wiki: MediaWiki;
  beforeAll(async () => (wiki = await MediaWiki.install()));
  afterAll(() => wiki?.remove());

  it.each([
    ['PHP', 'mediawiki-php'],
    ['JSON', 'mediawiki-json'],
  ] as const)('are read by its client for Kask as %s', async (serialization, values) => {
    await client.send('SET', KEY, VALUE, 'EX', '600');
    await client.send('SET', `${KEY}:number`, '42', 'EX', '600');
    await client.send('SET', `${KEY}:other`, 'user|i:1;', 'EX', '600');
    const args = ['--match', 'testwiki:*', '--values', values];
    const { status, counts } = await run(embedded(values), args, { KASK_IMPORT_HMAC_KEY: HMAC_KEY });
    expect(counts).toEqual({ seen: 3, imported: 2, 'not convertible (--values)': 1 });
    expect(status).toBe(1);
    await serving(embedded(values), async (kask) => {
      const results = await wiki.callClient(coreClient({ url: kask.url(''), serialization }), [
        ['get', KEY],
        ['get', `${KEY}:number`],
      ]);
      expect(results).toEqual([
        { result: { data: { wsUserID: 1, wsUserName: userName }, metadata: [] }, error: 0 },
        { result: 42, error: 0 },
      ]);
    });
  });
});
