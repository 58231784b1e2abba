import { randomBytes } from 'node:crypto';
import { eventually } from '../../../../test/harness/poll.js';
import { openEmbeddedStore } from '../../../../test/harness/storage/storage-module.js';
import type { StoreClient } from '../../../../test/harness/storage/store-client.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { DiskSpace } from './disk-space.js';
import type { EmbeddedSessionStore } from './embedded-session.store.js';
import { type Environment, openEnvironment, openRoot, rowKey } from './environment.js';
import type { StoreFile } from './store-file.js';
import type { WriteQueue } from './write-queue.js';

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

  it('expires in steps of one commit, so that requests do not wait for many', async () => {
    const rows = Array.from({ length: 12 }, (_, i) => ({ ...ROW, key: `key ${i}` }));
    await Promise.all(rows.map((row) => store.set(row, Buffer.alloc(1_100_000), DAY)));
    const queue = Reflect.get(store.inner, 'writes') as WriteQueue;
    const write = jest.spyOn(queue, 'write');
    const batch = jest.spyOn(environment().root, 'batch');
    jest.spyOn(performance, 'now').mockReturnValue(performance.now());
    jest.spyOn(Date, 'now').mockReturnValue(Date.now() + 2 * 86_400_000);
    await eventually(() => expect(storedParts()).toEqual([]), 10_000);
    const firstCommit = batch.mock.invocationCallOrder[0]!;
    expect(write.mock.invocationCallOrder.filter((order) => order < firstCommit).length).toBeLessThanOrEqual(
      2,
    );
  });

  it.each([4_096, 8_192, 16_384, 65_536])(
    'needs no more than it reserves in pages of %i bytes',
    async (pageSize) => {
      await store.inner.onApplicationShutdown();
      await openRoot((directory = temporaryDirectory()), { pageSize }).close();
      store = await openEmbeddedStore(directory);
      const usedBytes = () =>
        (environment().sessions.getStats() as { lastPageNumber: number }).lastPageNumber * pageSize;
      const reserve = jest.spyOn(DiskSpace.prototype, 'reserveForGrowth');
      const before = usedBytes();
      await store.set(ROW, Buffer.alloc(8_000_000), DAY);
      expect(usedBytes() - before).toBeLessThanOrEqual(
        Reflect.get(reserve.mock.contexts[0] as object, 'reservedBytes') as number,
      );
    },
  );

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
