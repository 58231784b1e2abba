import { SimulatedCassandra } from '../../../../test/harness/cassandra/simulated-cassandra.js';
import { rowOf } from '../../../../test/harness/stored-sessions.js';
import { OK, PENDING } from '../session-store.js';
import { StorageError } from '../storage-error.js';

const KEY = 'enwiki:MWSession:locked:lock';
const DAY = { ttlSeconds: 86_400 };

describe('CassandraSessionStore.delete', () => {
  let cassandra: SimulatedCassandra;
  let clockOffsetMs: number;

  beforeEach(() => {
    cassandra = new SimulatedCassandra();
    clockOffsetMs = 0;
    const now = Date.now;
    jest.spyOn(Date, 'now').mockImplementation(() => now() + clockOffsetMs);
  });
  afterEach(() => jest.restoreAllMocks());

  it('deletes a value with a timestamp in the future, and no later value', async () => {
    const store = cassandra.openStore();
    clockOffsetMs = 900;
    const written = cassandra.openStore().set(rowOf(KEY), Buffer.from('first'), DAY);
    clockOffsetMs = 0;
    await written;
    await store.delete(rowOf(KEY));
    expect(await store.get(rowOf(KEY))).toBeUndefined();
    clockOffsetMs = 2; // Clocks and timers count whole milliseconds, and a delete wins over a write with the same timestamp.
    await cassandra.openStore().set(rowOf(KEY), Buffer.from('second'), DAY);
    expect((await store.get(rowOf(KEY)))?.value.toString()).toBe('second');
  });

  it('wins over renewals that overtake it', async () => {
    const now = Date.now();
    jest.spyOn(Date, 'now').mockReturnValue(now);
    const [store, other] = [cassandra.openStore(), cassandra.openStore()];
    await other.set(rowOf(KEY), Buffer.from('value'), DAY);
    cassandra.beforeEach = async ({ statement }) => {
      if (statement !== 'delete') return;
      cassandra.beforeEach = () => undefined;
      for (let i = 0; i < 10; i++) await other.renew(rowOf(KEY), DAY);
    };
    await store.delete(rowOf(KEY));
    expect(await store.get(rowOf(KEY))).toBeUndefined();
  });

  it('keeps a write that follows renewals or a delete after the clock is set back', async () => {
    const store = cassandra.openStore();
    await store.set(rowOf('other'), Buffer.from('value'), DAY);
    clockOffsetMs = -5_000;
    for (const end of [() => store.renew(rowOf(KEY), DAY), () => store.delete(rowOf(KEY))]) {
      await store.set(rowOf(KEY), Buffer.from('first'), DAY);
      for (let i = 0; i < 100; i++) await store.renew(rowOf(KEY), DAY);
      await end();
      await store.set(rowOf(KEY), Buffer.from('second'), DAY);
      expect((await store.get(rowOf(KEY)))?.value.toString()).toBe('second');
    }
  });

  it('succeeds if the write time cannot be read', async () => {
    const store = cassandra.openStore();
    await store.set(rowOf(KEY), Buffer.from('first'), DAY);
    cassandra.beforeEach = ({ statement }) => {
      if (statement.startsWith('get')) throw new StorageError('timeout', 'late');
    };
    await store.delete(rowOf(KEY));
    cassandra.beforeEach = () => undefined;
    expect(await store.get(rowOf(KEY))).toBeUndefined();
  });

  it.each([KEY, 'other'])('is pending if the delete of one row is: %s', async (pending) => {
    const store = cassandra.openStore();
    for (const key of [KEY, 'other']) await store.set(rowOf(key), Buffer.from('value'), DAY);
    cassandra.beforeEach = ({ statement, row }) => {
      if (statement === 'delete' && row.key === pending)
        throw new StorageError('unavailable', 'the other datacenter is down');
    };
    expect(await store.delete(rowOf(KEY), { alsoDelete: [rowOf('other')] })).toBe(PENDING);
    for (const key of [KEY, 'other']) expect(await store.get(rowOf(key))).toBeUndefined();
    // A write does not wait for other datacenters, so their deletes do not matter to it.
    await store.set(rowOf('other'), Buffer.from('value'), DAY);
    expect(await store.set(rowOf(KEY), Buffer.from('value'), { ...DAY, alsoDelete: [rowOf('other')] })).toBe(
      OK,
    );
  });
});
