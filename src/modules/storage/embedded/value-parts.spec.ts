import { randomBytes } from 'node:crypto';
import { eventually } from '../../../../test/harness/poll.js';
import { openEmbeddedStore } from '../../../../test/harness/storage/storage-module.js';
import type { StoreClient } from '../../../../test/harness/storage/store-client.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import type { EmbeddedSessionStore } from './embedded-session.store.js';
import { type Environment, openEnvironment, rowKey } from './environment.js';
import type { StoreFile } from './store-file.js';

const DAY = { ttlSeconds: 86_400 };
const ROW = { table: 'values', key: 'key' };
const FORMAT_KEY = Buffer.from('format');
/** The keys of the further parts of ROW begin with this. Stored files depend on it. */
const HASH = '45ab73f295861c2fdc646259b500e293f607ec66';

describe('a value in parts', () => {
  let directory: string;
  let store: StoreClient<EmbeddedSessionStore>;
  beforeEach(async () => (store = await openEmbeddedStore((directory = temporaryDirectory()))));
  afterEach(async () => {
    jest.restoreAllMocks();
    await store.inner.onApplicationShutdown();
  });

  const environment = () => (Reflect.get(store.inner, 'file') as StoreFile).environment;
  const isStored = async (value: Buffer) => (await store.get(ROW))?.value.equals(value);
  const format = () => environment().root.getBinary(FORMAT_KEY)?.toString();

  function storedParts(): [string, number][] {
    const entries = [...environment().root.getRange()].filter(({ key }) => key.length === 24);
    return entries.map(({ key, value }) => [key.toString('hex'), value.length]);
  }

  async function changeFile(change: (environment: Environment) => unknown): Promise<void> {
    await store.inner.onApplicationShutdown();
    const opened = openEnvironment(directory);
    opened.root.transactionSync(() => void change(opened));
    await opened.root.close();
    store = await openEmbeddedStore(directory);
  }

  it('has the layout of format 6', async () => {
    await store.set(ROW, Buffer.alloc(10_000), DAY);
    expect(environment().sessions.getBinary(rowKey(ROW))).toHaveLength(4_064);
    expect(storedParts()).toEqual([
      [`${HASH}00000001`, 4_064],
      [`${HASH}00000002`, 1_872],
    ]);
  });

  it('replaces a longer or shorter value, and leaves none of its parts', async () => {
    for (const bytes of [4_063, 4_064, 4_065, 1_100_000, 8_128, 8_127, 4_064, 20_000, 0]) {
      const value = randomBytes(bytes);
      await store.set(ROW, value, DAY);
      expect([bytes, await isStored(value)]).toEqual([bytes, true]);
      expect(storedParts()).toHaveLength(Math.floor(bytes / 4_064));
    }
  });

  it('is replaced several times in one commit', async () => {
    await store.set(ROW, randomBytes(30_000), DAY);
    const last = randomBytes(9_000);
    await Promise.all([
      store.delete(ROW),
      store.set(ROW, randomBytes(50_000), DAY),
      store.set(ROW, last, DAY),
    ]);
    expect(await isStored(last)).toBe(true);
    expect(storedParts()).toHaveLength(2);
  });

  it('is whole in a renewal and in a sample', async () => {
    const value = randomBytes(10_000);
    await store.set(ROW, value, DAY);
    const values = [(await store.renew(ROW, DAY))?.value, (await store.get(ROW))?.value];
    store.inner.sampleRows(ROW.table, (row) => values.push(row.value));
    expect(values.map((each) => each?.equals(value))).toEqual([true, true, true]);
  });

  it('leaves no part after a delete or its expiry', async () => {
    await store.set(ROW, randomBytes(10_000), DAY);
    await store.delete(ROW);
    expect(storedParts()).toEqual([]);
    await store.set(ROW, randomBytes(10_000), { ttlSeconds: 1 });
    jest.spyOn(Date, 'now').mockReturnValue(Date.now() + 2_000);
    await eventually(() => expect(storedParts()).toEqual([]), 10_000);
  });

  it('is deleted in a commit of its own if it has many parts', async () => {
    const rows = ['a', 'b', 'c'].map((key) => ({ ...ROW, key }));
    await Promise.all(rows.map((row) => store.set(row, Buffer.alloc(2_100_000), DAY)));
    const batch = jest.spyOn(environment().root, 'batch');
    await Promise.all(rows.map((row) => store.delete(row)));
    expect(batch).toHaveBeenCalledTimes(3);
  });

  it('is not returned without its last part', async () => {
    await store.set(ROW, randomBytes(10_000), DAY);
    await changeFile(({ root }) => root.removeSync(Buffer.from(`${HASH}00000002`, 'hex')));
    await expect(store.get(ROW)).rejects.toThrow('MDB_CORRUPTED');
  });

  it.each([4_064, 20_000])(
    'replaces a whole value of %i bytes, and only then ends format 5',
    async (bytes) => {
      const [whole, next] = [randomBytes(bytes), randomBytes(9_000)];
      await changeFile(({ root, sessions }) => {
        root.putSync(FORMAT_KEY, Buffer.from('5'));
        sessions.putSync(rowKey(ROW), whole, Infinity);
      });
      await store.set({ ...ROW, key: 'small' }, Buffer.from('value'), DAY);
      expect([await isStored(whole), format()]).toEqual([true, '5']);
      await store.set(ROW, next, DAY);
      expect([await isStored(next), format()]).toEqual([true, '6']);
    },
  );
});
