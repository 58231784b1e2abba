import { SimulatedCassandra } from '../../../../test/harness/cassandra/simulated-cassandra.js';
import { rowOf } from '../../../../test/harness/stored-sessions.js';
import { OK, PENDING, rowId } from '../session-store.js';
import { StorageError } from '../storage-error.js';
import type { CassandraService } from './cassandra.service.js';

const KEY = 'enwiki:MWSession:locked:lock';
const DAY = { ttlSeconds: 86_400 };
const VALUE = Buffer.from('value');

describe('CassandraSessionStore.replace', () => {
  it('wins over 49 renewals that it has not seen', async () => {
    const cassandra = new SimulatedCassandra();
    const [store, other] = [cassandra.openStore(), cassandra.openStore()];
    await other.set(rowOf(KEY), Buffer.from('old'), DAY);
    cassandra.beforeEach = async ({ statement }) => {
      if (statement !== 'set') return;
      cassandra.beforeEach = () => undefined;
      for (let i = 0; i < 49; i++) await other.renew(rowOf(KEY), DAY);
    };
    await store.replace(rowOf(KEY), VALUE, DAY);
    expect((await store.get(rowOf(KEY)))?.value).toEqual(VALUE);
  });
});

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

  it('keeps the next write if the time limit is short', async () => {
    const store = Object.assign(cassandra, { timeoutMs: 80 }).openStore();
    await store.set(rowOf(KEY), Buffer.from('first'), DAY);
    await store.delete(rowOf(KEY));
    await store.set(rowOf(KEY), VALUE, DAY);
    expect((await store.get(rowOf(KEY)))?.value).toEqual(VALUE);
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

  it.each([900, 5_000])(
    'keeps a write that follows renewals or a delete after the clock is set back by %i ms',
    async (ms) => {
      const store = cassandra.openStore();
      await store.set(rowOf('other'), Buffer.from('value'), DAY);
      clockOffsetMs = -ms;
      for (const end of [() => store.renew(rowOf(KEY), DAY), () => store.delete(rowOf(KEY))]) {
        await store.set(rowOf(KEY), Buffer.from('first'), DAY);
        for (let i = 0; i < 100; i++) await store.renew(rowOf(KEY), DAY);
        await end();
        await store.set(rowOf(KEY), Buffer.from('second'), DAY);
        expect((await store.get(rowOf(KEY)))?.value.toString()).toBe('second');
      }
    },
  );

  it('wins over 1,000 replacements that it has not seen, although its clock is behind', async () => {
    const [store, other] = [cassandra.openStore(), cassandra.openStore()];
    cassandra.rows.set(rowId(rowOf(KEY)), { value: VALUE, timestamp: (Date.now() + 30_000) * 1_000 });
    cassandra.beforeEach = async ({ statement }) => {
      if (statement !== 'delete') return;
      cassandra.beforeEach = () => undefined;
      for (let i = 0; i < 1_000; i++) expect(await other.replace(rowOf(KEY), VALUE, DAY)).toBe(OK);
    };
    expect(await store.delete(rowOf(KEY))).toBe(OK);
    expect(await store.get(rowOf(KEY))).toBeUndefined();
  });

  it('wins over a replacement that arrives later, from a process whose clock is ahead', async () => {
    const store = cassandra.openStore();
    await store.set(rowOf(KEY), VALUE, DAY);
    clockOffsetMs = 30_000;
    const other = cassandra.openStore();
    cassandra.beforeEach = async ({ statement }) => {
      if (statement !== 'set') return;
      cassandra.beforeEach = () => undefined;
      await store.delete(rowOf(KEY));
    };
    await other.replace(rowOf(KEY), VALUE, DAY);
    expect(await store.get(rowOf(KEY))).toBeUndefined();
  });

  it.each([true, false])(
    'deletes but fails if the write time cannot be read; one datacenter: %s',
    async (isOnly) => {
      cassandra.isOnlyDatacenter = isOnly;
      const store = cassandra.openStore();
      await store.set(rowOf(KEY), VALUE, DAY);
      cassandra.beforeEach = ({ statement }) => {
        if (statement.startsWith('get')) throw new StorageError('timeout', 'late');
      };
      await expect(store.delete(rowOf(KEY))).rejects.toMatchObject({ kind: 'timeout' });
      cassandra.beforeEach = () => undefined;
      expect(await store.get(rowOf(KEY))).toBeUndefined();
    },
  );

  it('is pending if only the local write time can be read, and then waits less for the other datacenter', async () => {
    const store = cassandra.openStore();
    cassandra.rows.set(rowId(rowOf(KEY)), { value: VALUE, timestamp: (Date.now() + 30_000) * 1_000 });
    cassandra.beforeEach = ({ statement }) => {
      if (statement === 'getWriteTimeEverywhere') throw new StorageError('timeout', 'late');
    };
    jest.spyOn(performance, 'now').mockReturnValue(0);
    const run = jest.spyOn(cassandra as unknown as CassandraService, 'run');
    for (const key of [KEY, 'other']) expect(await store.delete(rowOf(key))).toBe(PENDING);
    const reads = run.mock.calls.filter(([{ statement }]) => statement === 'getWriteTimeEverywhere');
    expect(reads.map(([, limits]) => limits?.deadline)).toEqual([980, 300]);
    expect(await store.get(rowOf(KEY))).toBeUndefined();
  });

  it('wins over a write from a clock that is ahead, which only the other datacenter has', async () => {
    cassandra.rows.set(rowId(rowOf(KEY)), { value: VALUE, timestamp: (Date.now() + 30_000) * 1_000 });
    const run = cassandra.run.bind(cassandra);
    jest
      .spyOn(cassandra, 'run')
      .mockImplementation(async (request) =>
        request.statement === 'getWriteTime' ? undefined : run(request),
      );
    const store = cassandra.openStore();
    expect(await store.delete(rowOf(KEY))).toBe(OK);
    expect(await store.get(rowOf(KEY))).toBeUndefined();
  });

  it('reads only at LOCAL_QUORUM if there is no other datacenter', async () => {
    cassandra.isOnlyDatacenter = true;
    const run = jest.spyOn(cassandra, 'run');
    expect(await cassandra.openStore().delete(rowOf(KEY))).toBe(OK);
    expect(run.mock.calls.map(([{ statement }]) => statement)).toEqual(['getWriteTime', 'delete']);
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
