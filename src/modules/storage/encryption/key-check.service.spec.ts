import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { TestingModule } from '@nestjs/testing';
import * as fc from 'fast-check';
import { PinoLogger } from 'nestjs-pino';
import { type Counter, register } from 'prom-client';
import { SimulatedCassandra } from '../../../../test/harness/cassandra/simulated-cassandra.js';
import { KeyFileWriter } from '../../../../test/harness/storage/key-file-writer.js';
import { MemoryTableStore } from '../../../../test/harness/storage/memory-table-store.js';
import { storageTestingModule } from '../../../../test/harness/storage/storage-module.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { resolveNamespaces } from '../../../config/namespaces/namespaces.js';
import { Settings } from '../../../config/settings.js';
import { LoadSheddingService } from '../load-shedding/load-shedding.service.js';
import { RequestContextService } from '../request-context.service.js';
import { SessionRepository } from '../session.repository.js';
import { SessionStore } from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { StorageModule } from '../storage.module.js';
import { type StoredRow, TableStore } from '../table.store.js';
import { EncryptionKeysService } from './encryption-keys.service.js';
import { KeyCheckService } from './key-check.service.js';
import { inspectKeys } from './key-inspection.js';

const HOUR = 3_600;
const VALUE = Buffer.from('value');
const PAST = '2000-01-01';
const OUTAGE = new StorageError('unavailable', 'not connected to Cassandra');

const directory = temporaryDirectory();
const writer = new KeyFileWriter();
const modules: TestingModule[] = [];
let cassandra: SimulatedCassandra;
let tables: MemoryTableStore;
/** How many rows a sample has at most. */
let sampleLimit: number;
let fileCount = 0;

beforeEach(() => {
  jest.useFakeTimers();
  emptyStorage();
});
afterEach(async () => {
  await stopAll();
  jest.useRealTimers();
});

function emptyStorage(): void {
  cassandra = new SimulatedCassandra();
  tables = new MemoryTableStore();
  jest.spyOn(tables, 'sampleRows').mockImplementation(sampleRows);
  sampleLimit = Infinity;
}

function sampleRows(table: string, visit: (row: StoredRow) => void): Promise<void> {
  const rows = [...cassandra.rows].flatMap(([id, { value, ttlSeconds = 0, timestamp }]) => {
    const left = ttlSeconds && Math.ceil(timestamp / 1e6 + ttlSeconds - Date.now() / 1e3);
    const isLive = value && id.startsWith(`${table}/`) && (ttlSeconds === 0 || left > 0);
    return isLive ? { key: id.slice(table.length + 1), value, ttlSeconds: left } : [];
  });
  return Promise.resolve(rows.slice(0, sampleLimit).forEach(visit));
}

function truncate(): void {
  cassandra.rows.clear();
  tables.records.clear();
}

async function stopAll(): Promise<void> {
  for (const module of modules.splice(0)) await module.close();
}

/** Lines such as `value a, row a`, or `none`. */
function keyFile(lines: string): string {
  if (lines === 'none') return lines;
  const file = path.join(directory, `keys-${fileCount++}`);
  writer.write(file, lines.split(', '));
  return file;
}

/** Starts a process. All processes share the sessions and the key records. */
async function start(lines: string, more: object = {}) {
  const file = keyFile(lines);
  const encryption = file === 'none' ? undefined : { key_file: file };
  const module = await storageTestingModule({ imports: [StorageModule] }, { encryption, ...more })
    .overrideProvider(SessionStore)
    .useValue(cassandra.openStore().inner)
    .overrideProvider(TableStore)
    .useValue(tables)
    .compile();
  modules.push(module);
  const repository = module.get(SessionRepository);
  const gauge = register.getSingleMetric('kask_reload_refused')!;
  const conflicts = register.getSingleMetric('kask_storage_key_conflicts_total') as Counter;
  const errors = jest.spyOn(PinoLogger.prototype, 'error').mockClear();
  const at = (key: string) => ({
    key,
    namespace: resolveNamespaces(module.get(Settings)).find(({ keys }) => keys?.includes(key) ?? true)!,
    context: module.get(RequestContextService).create(),
  });
  const valueKeys = () => module.get(EncryptionKeysService).open(file)!.keys.values;
  return {
    file,
    probe: () => module.get(KeyCheckService).probe(),
    get: async (key: string) => (await repository.get(at(key)))?.value,
    set: (key: string, ttlSeconds = HOUR) => repository.set(at(key), VALUE, ttlSeconds).then(settle),
    renew: (key: string, ttlSeconds = HOUR) => repository.renew(at(key), ttlSeconds),
    logOut: (key: string) => repository.delete(at(key), { isFinal: true }),
    conflicts: async () => (await conflicts.get()).values[0]?.value,
    faults: () => errors.mock.calls.flatMap(([line]) => (line as { faults: string[] }).faults),
    /** Returns the names of the value keys after the next reload, and whether that was refused. */
    async reload(next?: string) {
      if (next) writer.write(file, next.split(', '));
      await pass(2);
      return {
        keys: valueKeys()
          .map(({ name }) => name)
          .join(),
        isRefused: (await gauge.get()).values[0]?.value === 1,
      };
    },
  };
}

const pass = (seconds: number) => jest.advanceTimersByTimeAsync(seconds * 1_000);
/** Lets the work in the background end. */
const settle = async () => void (await pass(0));
const passQuickly = (seconds: number) => jest.setSystemTime(Date.now() + seconds * 1_000);
const previous = (lines: string, until = PAST) => ({ previous: { key_file: keyFile(lines), until } });

/** Lets a process read the records again. */
async function poll(kask: { probe(): Promise<void> }): Promise<void> {
  await pass(5);
  await kask.probe().catch(() => undefined);
  await pass(0);
}

async function storeWith(lines: string, ttlSeconds = HOUR): Promise<void> {
  await (await start(lines)).set('ada', ttlSeconds);
  await stopAll();
}

const forgetRecord = () => tables.records.clear();
const overwriteRecord = (text: string) =>
  tables.records.set('kask.values', { value: Buffer.from(text), ttlSeconds: 0 });

/** Returns what `doctor` finds with these keys. */
function inspect(lines: string, more: object = {}) {
  const encryption = lines === 'none' ? undefined : { key_file: keyFile(lines) };
  return inspectKeys(Object.assign(new Settings(), { encryption }, more), 'kask.values', tables);
}

describe('a start', () => {
  const WRONG_KEYS: [string, string, string, RegExp][] = [
    [
      'another row secret',
      'value a, row a',
      'value a, row b',
      /`row a`.*`previous.key_file`.*`lost: \w{16}`.*empty/,
    ],
    ['another file', 'value a, row a', 'value b, row b', /`row a`/],
    [
      'a missing value key',
      'value a, row a',
      'value b, row a',
      /`value a`.*restore that line.*`lost: \w{16}`/,
    ],
    ['no encryption', 'value a, row a', 'none', /`row a`.*no key file.*`previous.key_file`.*empty/],
    ['encryption for plain sessions', 'none', 'value a, row a', /not encrypted.*`previous.key_file: none`/],
    ['another key that is lost', 'value a, row a', 'value b, lost c, row a', /`value a`/],
    ['a `lost` line for a key that the file has', 'value a, row a', 'value a, lost a, row b', /`row a`/],
  ];

  it.each(WRONG_KEYS)('with %s serves no request, and names the key', async (_, right, wrong, message) => {
    await storeWith(right);
    const kask = await start(wrong);
    const requests = [kask.get, kask.set, kask.renew, kask.logOut].map((request) => request('bob'));
    for (const result of await Promise.allSettled([...requests, kask.probe()]))
      expect(result).toMatchObject({
        reason: { kind: 'unavailable', message: expect.stringMatching(message) as string },
      });
    expect((await inspect(wrong)).faults).toHaveLength(1);
    expect(await (await start(right)).get('ada')).toEqual(VALUE);
  });

  it.each(WRONG_KEYS)('with %s serves once the sessions have expired', async (_, right, wrong) => {
    await storeWith(right);
    const kask = await start(wrong);
    passQuickly(HOUR - 1);
    await expect(kask.probe()).rejects.toThrow(StorageError);
    passQuickly(57);
    await poll(kask);
    await expect(kask.set('bob')).resolves.toBeUndefined();
  });

  it('with wrong keys never serves beside a session without expiry', async () => {
    await storeWith('value a, row a', 0);
    passQuickly(1e9);
    await expect((await start('none')).probe()).rejects.toThrow('sessions without expiry');
    expect(tables.records.get('kask.values')?.ttlSeconds).toBe(0);
  });

  it.each([
    ['a move to encryption', 'none', 'value a, row a'],
    ['a move from encryption', 'value a, row a', 'none'],
    ['a move to another row secret', 'value a, row a', 'value b, row b'],
    ['a move that keeps the value key', 'value a, row a', 'value a, row b'],
  ])('serves during %s, and needs `previous` for as long as the old sessions last', async (_, old, next) => {
    await storeWith(old);
    const moving = await start(next, previous(old));
    expect(await moving.get('ada')).toEqual(VALUE);
    await moving.set('bob', 2 * HOUR);
    for (const lines of [old, next]) await expect((await start(lines)).probe()).rejects.toThrow(StorageError);
    passQuickly(HOUR + 61);
    expect(await (await start(next)).get('bob')).toEqual(VALUE);
  });

  it('serves with the old settings after a move that was given up before `until`', async () => {
    await (await start('value a, row a', previous('none', '9999-01-01'))).set('ada');
    expect(await (await start('none')).get('ada')).toEqual(VALUE);
  });

  it('checks the previous table of a move', async () => {
    await storeWith('value a, row a');
    const from = (lines: string) => ({
      namespaces: {
        own: { table: 'new', previous: { table: 'values', key_file: keyFile(lines), until: PAST } },
      },
    });
    await expect((await start('none', from('value a, row b'))).get('ada')).rejects.toThrow('kask.values has');
  });

  it.each(['value b, row a', 'value b, row b'])(
    'serves with %s and the `lost` line of its error',
    async (lines) => {
      await storeWith('value a, row a');
      const kask = await start(lines);
      const { message } = (await kask.probe().catch((error: unknown) => error)) as Error;
      appendFileSync(kask.file, /lost: \w+/.exec(message)![0]);
      await kask.reload();
      expect(await kask.get('ada')).toBeUndefined();
    },
  );

  it('serves after the right file is back, without a restart', async () => {
    await storeWith('value a, row a');
    const kask = await start('value a, row b');
    await expect(kask.probe()).rejects.toThrow(StorageError);
    await kask.reload('value a, row a');
    expect(await kask.get('ada')).toEqual(VALUE);
  });

  it('with the right keys needs no sample', async () => {
    await storeWith('value a, row a');
    const sample = jest.spyOn(tables, 'sampleRows').mockClear();
    await (await start('value b, value a, row a')).probe();
    expect(sample).not.toHaveBeenCalled();
  });

  it.each(WRONG_KEYS.filter(([, , wrong]) => !wrong.startsWith('value a, ') || wrong.endsWith('row a')))(
    'with %s is refused although the record was overwritten while no process ran',
    async (_, right, wrong) => {
      await storeWith(right);
      overwriteRecord('never 00000000000000bb:b 00000000000000cc:b\n');
      await expect((await start(wrong)).probe()).rejects.toThrow(StorageError);
      expect(await (await start(right)).get('ada')).toEqual(VALUE);
    },
  );

  it('is not refused for a session whose key and value look encrypted', async () => {
    await storeWith('value a, row a');
    const [encrypted] = [...cassandra.rows];
    truncate();
    await storeWith('none');
    cassandra.rows.set(...encrypted!);
    await expect((await start('none')).probe()).resolves.toBeUndefined();
  });

  it('checks the table of every namespace', async () => {
    const namespaces = { own: { keys: ['own'], table: 'own' } };
    await (await start('value a, row a', { namespaces })).set('own');
    await expect((await start('none', { namespaces })).probe()).rejects.toThrow('kask.own has sessions');
  });

  it('checks the keys that a reload brings while the record is read', async () => {
    await storeWith('value a, row a');
    const record = tables.records.get('kask.values');
    const read = Promise.withResolvers<typeof record>();
    jest.spyOn(tables, 'readKeyRecord').mockReturnValueOnce(read.promise);
    const kask = await start('value a, row a');
    const probe = kask.probe();
    await kask.reload('value a, row b');
    read.resolve(record);
    await expect(probe).rejects.toThrow('`row a`');
  });

  it('without a sample, serves only with keys that the record names', async () => {
    await storeWith('value b, row b');
    await storeWith('value a, lost b, row a');
    jest.spyOn(tables, 'sampleRows').mockRejectedValue(OUTAGE);
    const [site, stranger] = [await start('value a, row a'), await start('value c, row c')];
    for (let i = 0; i < 3; i++) for (const kask of [site, stranger]) await poll(kask);
    expect(await site.get('ada')).toEqual(VALUE);
    await expect(stranger.get('ada')).rejects.toThrow('`row a`');
    expect((await inspect('value a, row a')).faults).toEqual([]);
  });

  it('needs `previous` until a session without expiry is deleted, as doctor says', async () => {
    await storeWith('none', 0);
    const moving = await start('value a, row a', previous('none'));
    await moving.set('bob');
    const finished = await start('value a, row a');
    await expect(finished.probe()).rejects.toThrow('without expiry');
    expect((await inspect('value a, row a', previous('none'))).faultWithoutPrevious).toMatch(
      'without expiry',
    );
    await moving.logOut('ada');
    expect(await inspect('value a, row a', previous('none'))).toMatchObject({
      faultWithoutPrevious: undefined,
    });
    await poll(finished);
    expect(await finished.get('bob')).toEqual(VALUE);
  });

  it('tells doctor until when sessions that the sample misses need `previous`', async () => {
    await storeWith('none', 2_000 * HOUR);
    await (await start('value a, row a', previous('none'))).set('bob', 3_000 * HOUR);
    sampleLimit = 0;
    const { previousUntil } = await inspect('value a, row a', previous('none'));
    expect(previousUntil).toBe(Date.now() + (2_000 * HOUR + 60) * 1_000);
  });

  it('confirms nothing while the record cannot be read, and checks it afterwards', async () => {
    await storeWith('value a, row a');
    const read = jest.spyOn(tables, 'readKeyRecord').mockRejectedValue(OUTAGE);
    const kask = await start('none');
    for (const request of [kask.get, kask.logOut]) await expect(request('ada')).rejects.toBe(OUTAGE);
    read.mockRestore();
    await expect(kask.get('ada')).rejects.toThrow('`row a`');
  });

  it('keeps to the deadline of a request while the record does not arrive', async () => {
    jest.spyOn(tables, 'readKeyRecord').mockReturnValue(new Promise(() => undefined));
    const read = (await start('none')).get('ada').catch((error: unknown) => error);
    await pass(2.5);
    expect(await read).toMatchObject({ kind: 'timeout' });
  });
});

describe('a table without a record', () => {
  it.each([
    ['plain sessions', 'none', 'value a, row a', 'not encrypted'],
    ['encrypted sessions', 'value a, row a', 'none', 'no key file'],
    ['sessions of another value key', 'value a, row a', 'value b, row a', 'the value key with the id'],
  ])('is refused for its %s, also after a process with the right keys', async (_, right, wrong, message) => {
    await storeWith(right);
    forgetRecord();
    await expect((await start(wrong)).probe()).rejects.toThrow(message);
    await poll(await start(right));
    await poll(await start(right));
    await expect((await start(wrong)).probe()).rejects.toThrow(message);
  });

  it('gets the row secret from the first read that finds a session, not from a start', async () => {
    await storeWith('value a, row a');
    forgetRecord();
    await (await start('value a, row b')).get('ada');
    expect(await (await start('value a, row a')).get('ada')).toEqual(VALUE);
    await pass(0);
    await expect((await start('value a, row b')).probe()).rejects.toThrow('`row a`');
  });

  it('is served only after three failures to list its rows, and then keeps its row secret', async () => {
    jest.spyOn(tables, 'sampleRows').mockRejectedValue(OUTAGE);
    const kask = await start('value a, row a');
    for (let i = 0; i < 2; i++) await expect(kask.get('ada')).rejects.toBe(OUTAGE);
    expect(await kask.get('ada')).toBeUndefined();
    expect(await kask.reload('value b, row b')).toEqual({ keys: 'a', isRefused: true });
  });

  it('stays refused while further samples fail', async () => {
    await storeWith('none');
    forgetRecord();
    const kask = await start('value a, row a');
    await poll(kask);
    jest.spyOn(tables, 'sampleRows').mockRejectedValue(OUTAGE);
    for (let i = 0; i < 5; i++) await poll(kask);
    await expect(kask.get('ada')).rejects.toThrow('not encrypted');
  });

  it('is refused for the rows that a sample has found before it failed', async () => {
    jest.spyOn(tables, 'sampleRows').mockImplementation((_, visit) => {
      visit({ key: 'ada', value: VALUE, ttlSeconds: HOUR });
      return Promise.reject(OUTAGE);
    });
    await expect((await start('value a, row a')).probe()).rejects.toThrow('not encrypted');
  });

  it('refuses a reload with another row secret before any session was read', async () => {
    await storeWith('value a, row a');
    forgetRecord();
    const kask = await start('value a, row a');
    await kask.probe();
    expect(await kask.reload('value a, row b')).toMatchObject({ isRefused: true });
    expect(await kask.get('ada')).toEqual(VALUE);
  });

  it('serves while the record cannot be written', async () => {
    await storeWith('none');
    forgetRecord();
    jest.spyOn(tables, 'writeKeyRecord').mockRejectedValue(OUTAGE);
    const warn = jest.spyOn(PinoLogger.prototype, 'warn').mockClear();
    const kask = await start('none');
    expect([await kask.get('ada'), await kask.logOut('ada')]).toEqual([VALUE, 'ok']);
    await expect(kask.set('bob')).resolves.toBeUndefined();
    await poll(kask);
    expect(warn).toHaveBeenCalledWith(expect.objectContaining({ msg: 'cannot write the key record' }));
  });

  it('is served by a refused process after it has been emptied', async () => {
    await storeWith('none');
    forgetRecord();
    const kask = await start('value a, row a');
    await expect(kask.probe()).rejects.toThrow(StorageError);
    truncate();
    for (let i = 0; i < 3; i++) await poll(kask);
    await expect(kask.set('bob')).resolves.toBeUndefined();
  });
});

describe.each([
  ['value a, row a', 'value b, row b'],
  ['value a, row a', 'none'],
  ['none', 'value b, row b'],
])('a site with %s, beside a stranger with %s,', (right, wrong) => {
  /** The stranger stores a session without expiry, deletes it, and stops. */
  async function visit(): Promise<void> {
    const stranger = await start(wrong);
    await stranger.set('visitor', 0);
    await stranger.logOut('visitor');
    await modules.pop()!.close();
  }

  async function expectRestart(): Promise<void> {
    await stopAll();
    expect((await inspect(right)).faults).toEqual([]);
    const kask = await start(right);
    expect(await kask.get('ada')).toEqual(VALUE);
    await poll(kask);
    expect(await kask.conflicts()).toBe(0);
    await expect((await start('value a, row c')).probe()).rejects.toThrow(StorageError);
  }

  it('goes on after a TRUNCATE, counts the conflict once, and starts again', async () => {
    const site = await start(right);
    await site.set('before');
    truncate();
    await visit();
    await site.set('ada');
    for (let i = 0; i < 2; i++) await poll(site);
    await site.probe();
    expect([await site.get('ada'), await site.conflicts()]).toEqual([VALUE, 1]);
    await expectRestart();
  });

  it('starts if the stranger was the first in the table', async () => {
    await visit();
    await storeWith(right);
    await expectRestart();
  });

  it('goes on while the stranger does, and both count the conflict', async () => {
    const both = [await start(right), await start(wrong)];
    for (const kask of both) await kask.probe();
    for (const kask of both) await kask.set('ada');
    for (const kask of both) await poll(kask);
    for (const kask of both) expect([await kask.get('ada'), await kask.conflicts()]).toEqual([VALUE, 1]);
  });

  it.each<[string, (strangers: string) => unknown]>([
    ['deleted', forgetRecord],
    ['overwritten with other bytes', () => overwriteRecord('a:1:{}')],
    ["overwritten with the stranger's", overwriteRecord],
  ])('restores a record that a client of the Go service has %s', async (_, damage) => {
    await visit();
    const strangers = String(tables.records.get('kask.values')!.value);
    truncate();
    const site = await start(right);
    await site.set('ada');
    damage(strangers);
    await poll(site);
    await site.probe();
    await expectRestart();
  });
});

it("a site goes on beside another row secret with the site's value key, and restarts with `lost`", async () => {
  const site = await start('value a, row a');
  await site.probe();
  await (await start('value a, row b')).set('visitor');
  await site.set('ada');
  await poll(site);
  expect([await site.get('ada'), await site.conflicts()]).toEqual([VALUE, 1]);
  const next = await start('value a, row a');
  const { message } = (await next.probe().catch((error: unknown) => error)) as Error;
  appendFileSync(next.file, /lost: \w+/.exec(message)![0]);
  await next.reload();
  expect(await next.get('ada')).toEqual(VALUE);
});

describe('after a canary with one more value key', () => {
  it('the right file starts once the session of the canary is deleted', async () => {
    await storeWith('value a, row a');
    const canary = await start('value b, value a, row a');
    await canary.set('bob');
    await expect((await start('value a, row a')).probe()).rejects.toThrow('`value b`');
    await canary.logOut('bob');
    expect(await (await start('value a, row a')).get('ada')).toEqual(VALUE);
  });

  it('a process whose sample misses the key fails only the reads of its sessions', async () => {
    await storeWith('value a, row a');
    await (await start('value b, value a, row a')).set('bob');
    sampleLimit = 1;
    const kask = await start('value a, row a');
    expect(await kask.get('ada')).toEqual(VALUE);
    await expect(kask.get('bob')).rejects.toMatchObject({ reason: 'unknown_key' });
  });
});

describe('a running process', () => {
  it('with the settings from before a move counts a conflict, unlike those of the move', async () => {
    const [old, moving] = [await start('none'), await start('value a, row a', previous('none'))];
    await old.set('ada');
    await moving.set('bob');
    for (const kask of [old, moving]) await poll(kask);
    expect([await old.conflicts(), await moving.conflicts()]).toEqual([1, 0]);
  });

  it('goes on if another one encrypts with a new value key too early', async () => {
    const kask = await start('value a, row a');
    await kask.set('ada');
    await (await start('value b, value a, row a')).set('bob');
    await poll(kask);
    expect([await kask.get('ada'), await kask.logOut('bob'), await kask.conflicts()]).toEqual([
      VALUE,
      'ok',
      0,
    ]);
  });

  it('goes on while the record cannot be read or extended, and asks for it again at its probes', async () => {
    const kask = await start('none');
    await kask.set('ada');
    const read = jest.spyOn(tables, 'readKeyRecord').mockRejectedValue(OUTAGE);
    for (let i = 0; i < 50; i++) await kask.set('ada', 2 * HOUR).then(() => pass(0.1));
    expect(read).toHaveBeenCalledTimes(1);
    read.mockRestore();
    await poll(kask);
    expect(tables.records.get('kask.values')?.ttlSeconds).toBeGreaterThan(2 * HOUR);
  });

  it('adds its key again after a concurrent change has overwritten the record', async () => {
    const [first, second] = [await start('value a, value b, row a'), await start('value b, value a, row a')];
    await first.set('ada');
    const withoutB = tables.records.get('kask.values')!;
    await second.set('bob');
    tables.records.set('kask.values', withoutB);
    await poll(second);
    await expect((await start('value a, row a')).probe()).rejects.toThrow('`value b`');
  });

  it('keeps the record alive if its clock is ahead', async () => {
    await storeWith('value a, row a');
    passQuickly(2 * HOUR);
    await storeWith('value a, row a', 3);
    expect(tables.records.get('kask.values')?.ttlSeconds).toBeGreaterThan(HOUR);
  });

  it('sends no delete to a table that it has refused', async () => {
    await storeWith('value a, row a');
    const kask = await start('none');
    await poll(kask);
    await expect(kask.logOut('ada')).rejects.toThrow('no key file');
    expect([...cassandra.rows.keys()]).toEqual([expect.stringContaining('/kask:row:')]);
  });

  it('does not poll the record in an overload', async () => {
    const kask = await start('none');
    await kask.set('ada');
    const read = jest.spyOn(tables, 'readKeyRecord');
    const room = jest.spyOn(LoadSheddingService.prototype, 'hasFreeSlot', 'get').mockReturnValue(false);
    await poll(kask);
    room.mockRestore();
    expect(read).not.toHaveBeenCalled();
    await poll(kask);
    expect(read).toHaveBeenCalled();
  });

  it('reads and changes the record once a minute for a steady load', async () => {
    const kask = await start('value a, row a');
    await kask.probe();
    const read = jest.spyOn(tables, 'readKeyRecord');
    const write = jest.spyOn(tables, 'writeKeyRecord');
    for (let i = 0; i < 340; i++)
      await kask
        .set('ada')
        .then(() => kask.get('ada'))
        .then(() => pass(0.5));
    expect([read.mock.calls.length, write.mock.calls.length]).toEqual([3, 3]);
  });

  it('records the key of a renewal, and does not prolong the key that it has replaced', async () => {
    await storeWith('value a, row a');
    await (await start('value b, value a, row a')).renew('ada', 2 * HOUR).then(settle);
    await expect((await start('value a, row a')).probe()).rejects.toThrow('`value b`');
    passQuickly(HOUR + 61);
    expect(await (await start('value b, row a')).get('ada')).toEqual(VALUE);
  });
});

describe('a reload', () => {
  const withRow = (lines: string) => `${lines}, row a`;

  it.each([
    ['step 1 of a rotation', 'value a', 'value a, value b', 'a,b'],
    ['step 2 of a rotation', 'value a, value b', 'value b, value a', 'b,a'],
    ['step 3 of a rotation', 'value b, value a', 'value b', 'b'],
    ['the rollback of step 3', 'value b', 'value b, value a', 'b,a'],
    ['the rollback of step 2', 'value b, value a', 'value a, value b', 'a,b'],
    ['the rollback of step 1', 'value a, value b', 'value a', 'a'],
    ['a file that declares the encrypting key lost', 'value a', 'value b, lost a', 'b'],
  ])('accepts %s', async (_, before, after, keys) => {
    const kask = await start(withRow(before));
    await kask.set('ada');
    expect(await kask.reload(withRow(after))).toEqual({ keys, isRefused: false });
  });

  it.each([
    ['the file from before a rotation', 'value b, value a', 'value a, row a', 'b,a'],
    ['the file from before a complete rotation', 'value b', 'value a, row a', 'b'],
    ['a file that declares only another key lost', 'value b, value a', 'value c, lost a, row a', 'b,a'],
    ['another row secret', 'value a', 'value a, value b, row b', 'a'],
  ])('refuses %s', async (_, before, after, keys) => {
    const kask = await start(withRow(before));
    await kask.set('ada');
    expect(await kask.reload(after)).toEqual({ keys, isRefused: true });
    expect(await kask.get('ada')).toEqual(VALUE);
  });

  it('compares the secrets of keys, not their names', async () => {
    const kask = await start('value a, row a');
    await kask.set('ada');
    const rename = (from: string, to: string) =>
      writeFileSync(kask.file, readFileSync(kask.file, 'utf8').replace(from, to));
    rename('value a', 'value renamed');
    expect(await kask.reload()).toEqual({ keys: 'renamed', isRefused: false });
    writer.write(kask.file, ['value b', 'row a']);
    rename('value b', 'value a');
    expect(await kask.reload()).toEqual({ keys: 'renamed', isRefused: true });
  });

  it('refuses to drop a key with which only another process has encrypted', async () => {
    const kask = await start('value a, value b, row a');
    await kask.set('ada');
    await (await start('value b, value a, row a')).set('bob');
    await poll(kask);
    expect(await kask.reload('value a, row a')).toEqual({ keys: 'a,b', isRefused: true });
  });

  it('refuses to drop a key whose first write has not ended', async () => {
    const kask = await start('value b, value a, row a');
    await kask.probe();
    writer.write(kask.file, ['value a', 'row a']);
    await pass(1.5);
    cassandra.beforeEach = () => new Promise((resolve) => setTimeout(resolve, 1_000));
    const write = kask.set('ada');
    expect(await kask.reload()).toEqual({ keys: 'b,a', isRefused: true });
    await write;
  });

  it('refuses the row secret of the other place in the same table', async () => {
    const kask = await start('value b, row b', previous('value a, row a', '9999-01-01'));
    expect(await kask.reload('value a, row a')).toEqual({ keys: 'b', isRefused: true });
  });

  it.each<[string, (file: string, fault: string) => unknown, string]>([
    ['it has the missing line', (file) => writer.write(file, ['value a', 'value b', 'row a']), 'a,b'],
    [
      'it has the `lost` line from the log',
      (file, fault) => appendFileSync(file, /lost: \w+/.exec(fault)![0]),
      'a',
    ],
    ['the sessions have expired', () => passQuickly(HOUR + 61), 'a'],
  ])('logs a refused file once, and accepts it when %s', async (_, correct, keys) => {
    const kask = await start('value b, value a, row a');
    await kask.set('ada');
    await kask.reload('value a, row a');
    await pass(10);
    expect(kask.faults()).toEqual([expect.stringMatching(/`value b`.* restore that line.* `lost: /)]);
    correct(kask.file, kask.faults()[0]!);
    expect(await kask.reload()).toEqual({ keys, isRefused: false });
  });

  it('needs no storage', async () => {
    const kask = await start('value a, row a');
    await kask.set('ada');
    jest.spyOn(tables, 'readKeyRecord').mockRejectedValue(OUTAGE);
    expect(await kask.reload('value b, lost a, row a')).toEqual({ keys: 'b', isRefused: false });
  });

  it('changes the row secret with the `lost` line from the log', async () => {
    const kask = await start('value a, row a');
    await kask.set('ada');
    await kask.reload('value b, row b');
    appendFileSync(kask.file, /lost: \w+/.exec(kask.faults()[0]!)![0]);
    expect(await kask.reload()).toEqual({ keys: 'b', isRefused: false });
  });
});

it('after any series of starts and reloads, a process reads every confirmed session, or serves nothing', async () => {
  const files = fc
    .tuple(fc.shuffledSubarray(['a', 'b', 'c'], { minLength: 1 }), fc.constantFrom('a', 'a', 'a', 'b'))
    .map(([values, row]) => [...values.map((name) => `value ${name}`), `row ${row}`].join(', '));
  const steps = fc.array(fc.tuple(fc.constantFrom('start', 'reload', 'reload'), files), {
    minLength: 3,
    maxLength: 6,
  });
  const check = fc.property(steps, async (series) => {
    emptyStorage();
    let kask = await start('value a, row a');
    const confirmed: string[] = [];
    for (const [i, [step, lines]] of series.entries()) {
      if (step === 'reload') await kask.reload(lines);
      else kask = await stopAll().then(() => start(lines));
      const isServing = await kask.set(`user${i}`).then(
        () => true,
        () => false,
      );
      if (isServing) confirmed.push(`user${i}`);
      for (const key of confirmed)
        if (isServing) expect(await kask.get(key)).toEqual(VALUE);
        else await expect(kask.get(key)).rejects.toThrow(StorageError);
    }
    await stopAll();
  });
  await fc.assert(check, { seed: 7, numRuns: 40 });
});
