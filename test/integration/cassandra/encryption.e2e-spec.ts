import { randomBytes } from 'node:crypto';
import { appendFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { Client } from 'cassandra-driver';
import request from 'supertest';
import { KEY_RECORD_KEY } from '../../../src/modules/storage/cassandra/statements/statements.js';
import { PROTOCOL } from '../../harness/cassandra/node-client.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilReady } from '../../harness/service/readiness.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const MARK = 'MARKEDSESSIONKEY';
const VALUE = 'JSON.MARKEDSESSIONVALUE.{}';

const { hosts, port, datacenter } = sharedCassandra();
const client = new Client({
  contactPoints: hosts,
  protocolOptions: { port, ...PROTOCOL },
  localDataCenter: datacenter,
});
const keyFiles = new KeyFileWriter();
const services: KaskProcess[] = [];
let keyspace: TestKeyspace;
let directory: string;

beforeAll(async () => {
  keyspace = await uniqueKeyspace();
  await client.connect();
});
afterAll(async () => {
  await client.shutdown();
  await keyspace.drop();
});
beforeEach(() => (directory = temporaryDirectory()));
afterEach(async () => {
  await Promise.all(services.splice(0).map((service) => service.stop()));
  await client.execute(`TRUNCATE ${keyspace.name}."values"`);
});

const keyFile = (name: string): string => path.join(directory, name);

/** Starts a process with its own key file. */
async function start(lines: string[] | undefined, more = {}): Promise<KaskProcess> {
  const file = keyFile(`keys-${services.length}`);
  if (lines) keyFiles.write(file, lines);
  const service = await KaskProcess.start({
    cassandra: { hosts, port, keyspace: keyspace.name, local_dc: datacenter },
    ...(lines && { encryption: { key_file: file } }),
    ...more,
  });
  services.push(service);
  return service;
}

async function change(service: KaskProcess, lines: string[]): Promise<void> {
  const taken = (): number => service.logs().filter(({ msg }) => msg === 'encryption keys reloaded').length;
  const before = taken();
  keyFiles.write(keyFile(`keys-${services.indexOf(service)}`), lines);
  await service.waitForLog(() => taken() > before);
}

const put = (service: KaskProcess, key: string, value: string) =>
  request(service.origin).put(service.path(key)).send(value);
const get = (service: KaskProcess, key: string) => request(service.origin).get(service.path(key));
const remove = (service: KaskProcess, key: string) => request(service.origin).delete(service.path(key));

interface Row {
  key: string;
  value: Buffer;
}

/** Returns the sessions, and checks that the only other row has nothing but the ids and names of keys. */
async function dump(): Promise<Row[]> {
  const { rows } = await client.execute(`SELECT key, value FROM ${keyspace.name}."values"`);
  const all = rows.map((row) => ({ key: row.key as string, value: row.value as Buffer }));
  const [record] = all.filter(({ key }) => key === KEY_RECORD_KEY);
  expect(String(record?.value)).toMatch(/^(\d+ \w{16}:\w \w{16}:\w\n)+$/);
  return all.filter((row) => row !== record);
}

describe('a dump', () => {
  it('of the table contains neither session keys nor values', async () => {
    const service = await start(['value a', 'row a']);
    for (let i = 0; i < 20; i++) await put(service, `${MARK}${i}`, VALUE).expect(201);
    expect((await get(service, `${MARK}7`).expect(200)).body).toEqual(Buffer.from(VALUE));

    const rows = await dump();
    expect(rows).toHaveLength(20);
    for (const { key, value } of rows) {
      expect(key).toMatch(/^kask:row:[\w-]{43}$/);
      expect(value).toHaveLength(VALUE.length + 38);
      expect(value.includes('MARKED')).toBe(false);
    }
    await remove(service, `${MARK}7`).expect(204);
    expect(await dump()).toHaveLength(19);
    expect(service.stdout).not.toContain(MARK);
  });

  it('of the embedded store contains neither session keys nor values', async () => {
    const data = path.join(directory, 'data');
    const embedded = { storage: 'embedded', embedded: { path: data } };
    const service = await start(['value a', 'row a'], embedded);
    for (let i = 0; i < 20; i++) await put(service, `${MARK}${i}`, VALUE).expect(201);
    expect((await get(service, `${MARK}7`).expect(200)).body).toEqual(Buffer.from(VALUE));
    const files = readdirSync(data, { withFileTypes: true }).filter((entry) => entry.isFile());
    const file = Buffer.concat(files.map(({ name }) => readFileSync(path.join(data, name))));
    expect(file.includes('kask:row:')).toBe(true);
    expect(file.includes('MARKED')).toBe(false);
  });
});

describe('a value that cannot be decrypted', () => {
  it('causes 500 until the key in the log is declared lost, and its session key is not logged', async () => {
    const service = await start(['value a', 'row a']);
    const other = await start(['value b', 'row a']);
    await untilReady(other);
    await put(service, MARK, VALUE).expect(201);
    const answer = await get(other, MARK).set('X-Request-ID', 'undecryptable').expect(500);
    expect(answer.body).toMatchObject({ title: 'Internal server error' });
    const line = await other.waitForLog(({ request_id }) => request_id === 'undecryptable');
    const [, id] = /^DecryptionError unknown_key (\w{16})\n/.exec(String(line.reason)) ?? [];
    expect(other.stdout).not.toContain(MARK);
    const metrics = await request(other.origin).get('/metrics');
    expect(metrics.text).toContain('kask_encryption_decryption_failures_total{reason="unknown_key"} 1');

    appendFileSync(keyFile('keys-1'), `lost: ${id}\n`);
    await other.waitForLog(({ lost }) => lost !== undefined);
    await get(other, MARK).expect(404);
    await get(service, MARK).expect(200);

    const [{ key }] = (await dump()) as [Row];
    const update = `UPDATE ${keyspace.name}."values" SET value = ? WHERE key = ?`;
    await client.execute(update, [Buffer.from(VALUE.repeat(3)), key], { prepare: true });
    await get(service, MARK).expect(404);
    await put(service, MARK, 'anew').expect(201);
    await get(service, MARK).expect(200);
  });
});

it('a reload rotates the value key, and sessions stay readable', async () => {
  const service = await start(['value a', 'row a']);
  await put(service, 'old', VALUE).expect(201);
  await change(service, ['value b', 'value a', 'row a']);
  await get(service, 'old').expect(200, Buffer.from(VALUE));
  await put(service, 'new', VALUE).expect(201);
  await change(service, ['value b', 'lost a', 'row a']);
  await get(service, 'new').expect(200, Buffer.from(VALUE));
});

it('a key file that is invalid, or has another row secret, leaves the old keys in use', async () => {
  const service = await start(['value a', 'row a']);
  await put(service, MARK, VALUE).expect(201);
  writeFileSync(keyFile('keys-0'), 'value a: MARKEDSECRET\n');
  const line = await service.waitForLog(({ faults }) => faults !== undefined);
  expect(line).toMatchObject({
    level: 'ERROR',
    msg: 'cannot use the new encryption keys: the old ones stay in use',
    faults: ['line 1: the secret is not the base64 of 32 bytes'],
  });
  expect(service.stdout).not.toContain('MARKEDSECRET');
  await get(service, MARK).expect(200);

  keyFiles.write(keyFile('keys-0'), ['value a', 'row b']);
  await service.waitForLog(({ faults }) => String(faults).includes('needs `row a`'));
  await get(service, MARK).expect(200);
});

describe('the settings', () => {
  it('are validated at start, and no secret is shown', async () => {
    const secret = randomBytes(32).toString('base64');
    writeFileSync(keyFile('keys'), `value a: ${secret}\nvalue b: ${secret}\nvalue c\n`);
    writeFileSync(keyFile('log'), 'MARKEDSECRET');
    const service = KaskProcess.spawn({
      storage: 'embedded',
      embedded: { path: path.join(directory, 'data') },
      encryption: { key_file: keyFile('keys') },
      previous: { key_file: 'none', until: 'soon' },
      log_key_file: keyFile('log'),
    });
    expect(await service.exited).toBe(78);
    for (const fault of [
      'line 3 is not',
      'line 2: the same secret as in line 1',
      'previous.until is "soon"; expected a date',
      'the secret is shorter than 32 bytes',
    ])
      expect(service.stderr).toContain(fault);
    expect(service.stderr).not.toContain(secret);
    expect(service.stderr).not.toContain('MARKEDSECRET');
  });

  it('cause a warning for a key file that every user may read', async () => {
    const log = keyFile('log');
    writeFileSync(log, 'x'.repeat(32), { mode: 0o644 });
    const service = await start(['value a', 'row a'], { log_key_file: log });
    expect(service.logs()).toContainEqual(
      expect.objectContaining({
        level: 'WARNING',
        msg: expect.stringMatching(/^log_key_file is .*, which every user of this machine can read/),
      }),
    );
  });
});
