import { setTimeout as sleep } from 'node:timers/promises';
import { register } from 'prom-client';
import { SimulatedCassandra } from '../../../test/harness/cassandra/simulated-cassandra.js';
import {
  type Places,
  SessionProcesses,
  type Sessions,
  TABLES,
} from '../../../test/harness/storage/stored-sessions.js';
import { type Row, rowId } from './session.store.js';
import { StorageError } from './storage-error.js';

const DAY = { ttlSeconds: 86_400 };
const KEY = 'enwiki:MWSession:alice';
const ENCRYPTED = { keys: 'value a, row a' };
const LATER = '9999-12-31';

const MOVES: [move: string, places: Places][] = [
  ['to encrypted rows', { ...ENCRYPTED, previous: {} }],
  ['to rows that are not encrypted', { previous: ENCRYPTED }],
  ['to another row secret', { keys: 'value a, row b', previous: ENCRYPTED }],
  ['to another table', { isInOtherTable: true, previous: {} }],
  ['to another table, and encrypted', { isInOtherTable: true, ...ENCRYPTED, previous: {} }],
];

describe('SessionRepository', () => {
  let cassandra: SimulatedCassandra;
  let processes: SessionProcesses;

  beforeEach(async () => {
    cassandra = new SimulatedCassandra();
    processes = await SessionProcesses.on(cassandra.openStore());
  });
  afterEach(() => processes.close());

  const open = (places: Places): Sessions => processes.open(places);
  /** A process that still writes to the previous place. */
  const openEarly = ({ previous, ...place }: Places): Sessions =>
    open({ ...place, previous: { ...previous, until: LATER } });
  const set = async (sessions: Sessions, value: string, key = KEY): Promise<void> =>
    void (await sessions.set(key, Buffer.from(value), DAY));
  const get = async (sessions: Sessions, key = KEY): Promise<string | undefined> =>
    (await sessions.get(key))?.value.toString();
  const storedRows = (): string[] => [...cassandra.rows].flatMap(([id, { value }]) => (value ? [id] : []));

  it('reveals neither keys nor values of encrypted sessions', async () => {
    await set(open(ENCRYPTED), 'JSON.abc.{}');
    const [[id, { value }]] = [...cassandra.rows] as [[string, { value: Buffer }], ...unknown[]];
    expect(id).toMatch(/^kask\.values\/kask:row:[\w-]{43}$/);
    expect(value.includes('JSON')).toBe(false);
  });

  it('rejects reads of a value with an unknown key until it is overwritten', async () => {
    await set(open(ENCRYPTED), 'value');
    const other = open({ keys: 'value b, row a' });
    await expect(other.get(KEY)).rejects.toMatchObject({ reason: 'unknown_key' });
    const failures = await register.getSingleMetricAsString('kask_encryption_decryption_failures_total');
    expect(failures).toContain('{reason="unknown_key"} 1');
    await set(other, 'new');
    expect(await get(other)).toBe('new');
  });

  it('reads values of the old key, and counts reads by key', async () => {
    await set(open(ENCRYPTED), 'one');
    const sessions = open({ keys: 'value b, value a, row a' });
    expect(await get(sessions)).toBe('one');
    await set(sessions, 'two');
    expect(await get(sessions)).toBe('two');
    const reads = await register.getSingleMetricAsString('kask_encryption_reads_total');
    expect(reads).toContain('{row="unencrypted",key="none"} 0');
    for (const key of ['a', 'b']) expect(reads).toContain(`{row="a",key="${key}"} 1`);
  });

  it('counts unencrypted reads if another namespace is encrypted', async () => {
    open(ENCRYPTED);
    const sessions = open({});
    await set(sessions, 'value');
    await get(sessions);
    const reads = await register.getSingleMetricAsString('kask_encryption_reads_total');
    expect(reads).toContain('{row="unencrypted",key="none"} 1');
  });

  it.each([
    [{}, 'row="unencrypted",key="none"'],
    [ENCRYPTED, 'row="a",key="a"'],
  ])('counts reads during a move from %j by row secret', async (previous, labels) => {
    await set(open(previous), 'one');
    const sessions = open({ keys: 'value b, row b', previous });
    await get(sessions);
    await set(sessions, 'two');
    await get(sessions);
    const reads = await register.getSingleMetricAsString('kask_encryption_reads_total');
    for (const each of [labels, 'row="b",key="b"']) expect(reads).toContain(`{${each}} 1`);
  });

  describe.each(MOVES)('during a move %s', (_, places) => {
    it('shows the same session to processes before and after `until`', async () => {
      const [early, late] = [openEarly(places), open(places)];
      for (const [i, writer] of [early, late, early, late].entries()) {
        await set(writer, `${i}`);
        for (const reader of [early, late]) expect(await get(reader)).toBe(`${i}`);
      }
      for (const deleter of [early, late]) {
        await set(early, 'one');
        await set(late, 'two');
        await deleter.delete(KEY);
        expect(storedRows()).toEqual([]);
      }
    });

    it('moves a session when it is renewed after `until`', async () => {
      const { previous, ...place } = places;
      await set(open(previous!), 'old');
      expect((await openEarly(places).renew(KEY, DAY))?.value.toString()).toBe('old');
      expect(await get(open(previous!))).toBe('old');
      expect(await get(open(place))).toBeUndefined();
      expect((await open(places).renew(KEY, DAY))?.value.toString()).toBe('old');
      expect(await get(open(place))).toBe('old');
    });

    it('keeps a write that happens during a renewal', async () => {
      const [early, late] = [openEarly(places), open(places)];
      await set(early, 'old');
      cassandra.beforeEach = async ({ statement }) => {
        if (statement !== 'set') return;
        cassandra.beforeEach = () => undefined;
        await set(early, 'new');
      };
      await late.renew(KEY, DAY);
      expect(await get(late)).toBe('new');
    });

    it('keeps a write that is in progress at `until`, whatever fails in a renewal', async () => {
      const until = new Date().toISOString();
      const [early, late] = [openEarly(places), open({ ...places, previous: { ...places.previous, until } })];
      await set(early, 'old');
      cassandra.beforeEach = async ({ statement }) => {
        if (statement !== 'set') return;
        cassandra.beforeEach = () => undefined;
        await set(early, 'new');
        cassandra.beforeEach = ({ statement }) => {
          if (statement === 'getWriteTime') throw new StorageError('timeout', 'late');
        };
      };
      await late.renew(KEY, DAY).catch(() => undefined);
      expect(await get(late)).toBe('new');
    });

    it('keeps the order of two writes if the first waits until writes go to the new place', async () => {
      const now = Date.now();
      const sessions = open({
        ...places,
        previous: { ...places.previous, until: new Date(now).toISOString() },
      });
      await openEarly(places).set(KEY, Buffer.from('second'), { ...DAY, timestamp: (now - 1) * 1_000 });
      await sessions.set(KEY, Buffer.from('first'), { ...DAY, timestamp: (now - 2) * 1_000 });
      expect(await get(sessions)).toBe('second');
    });

    it('shortens the TTL of an older row that was written while the request waited', async () => {
      const timestamp = (Date.now() - 1) * 1_000;
      await set(openEarly(places), 'old place');
      const run = jest.spyOn(cassandra, 'run');
      await open(places).set(KEY, Buffer.from('new place'), { ttlSeconds: 60, timestamp });
      expect(run.mock.calls.flatMap(([{ values }]) => values?.[1] ?? [])).toEqual([60, 55]);
    });

    it('never undoes a delete by a renewal', async () => {
      const [early, sessions] = [openEarly(places), open(places)];
      const before = open(places.previous!);
      cassandra.beforeEach = () => sleep(Math.random() * 5);
      const race = async (key: string): Promise<void> => {
        await set(before, 'one', key);
        const renew = () => sessions.renew(key, DAY);
        await Promise.all([renew(), early.renew(key, DAY), sessions.delete(key), renew()]);
        expect(await get(sessions, key)).toBeUndefined();
      };
      await Promise.all(Array.from({ length: 100 }, (_, i) => race(`${KEY}${i}`)));
    });

    it('closes a key for processes in every phase', async () => {
      const { previous, ...place } = places;
      const [before, early, late, after] = [open(previous!), openEarly(places), open(places), open(place)];
      for (const [i, deleter] of [early, late].entries()) {
        await deleter.delete(`${KEY}${i}`, { isFinal: true });
        for (const writer of [before, early, late, after]) {
          await set(writer, 'late', `${KEY}${i}`);
          expect(storedRows()).toEqual([]);
        }
      }
    });

    it('rejects reads and deletes if one of the places is unavailable, and deletes in the other', async () => {
      const sessions = open(places);
      await set(sessions, 'value');
      const [written] = storedRows();
      const failFor = (isAffected: (row: Row) => boolean): void => {
        cassandra.beforeEach = ({ row }) => {
          if (isAffected(row)) throw new StorageError('unavailable', 'away');
        };
      };
      failFor((row) => rowId(row) === written);
      await expect(sessions.get(KEY)).rejects.toThrow(StorageError);
      await expect(sessions.delete(KEY)).rejects.toThrow(StorageError);
      // Without the newer row, an older value must not replace the current one.
      await expect(set(openEarly(places), 'new')).rejects.toThrow(StorageError);
      failFor(() => false);
      expect(await get(sessions)).toBe('value');
      failFor((row) => rowId(row) !== written);
      await expect(sessions.get('absent')).rejects.toThrow(StorageError);
      await expect(sessions.delete(KEY)).rejects.toThrow(StorageError);
      expect(storedRows()).not.toContain(written);
    });

    it('never returns a value that was replaced before the read', async () => {
      cassandra.beforeEach = () => sleep(Math.random() * 4);
      expect(await staleReads([openEarly(places), open(places)])).toEqual([]);
    });
  });

  it('encrypts a session with the new value key when it is renewed', async () => {
    await set(open(ENCRYPTED), 'one');
    const session = await open({ keys: 'value b, value a, row a' }).renew(KEY, DAY);
    expect(session?.value.toString()).toBe('one');
    expect(await get(open({ keys: 'value b, row a' }))).toBe('one');
  });

  it('never returns a value that was replaced before the read, with processes in all phases', async () => {
    cassandra.beforeEach = () => sleep(Math.random() * 4);
    const phases = ['value a, value b', 'value b, value a'].map((values) => ({
      keys: `${values}, row b`,
      previous: { keys: `${values}, row a` },
    }));
    expect(await staleReads(phases.flatMap((places) => [openEarly(places), open(places)]))).toEqual([]);
  });

  it('does not give clients access to encrypted rows by their keys', async () => {
    await set(open(ENCRYPTED), 'of bob', 'bob');
    const key = storedRows()[0]!.slice(`${TABLES[0]}/`.length);
    const sessions = openEarly({ ...ENCRYPTED, previous: {} });
    expect(await get(sessions, key)).toBeUndefined();
    await set(sessions, 'of mallory', key);
    await sessions.delete(key);
    expect(await get(sessions, 'bob')).toBe('of bob');
  });

  /**
   * Reads and writes a few sessions in all processes at once. Returns the reads that found a value replaced
   * before they began.
   */
  async function staleReads(all: Sessions[]): Promise<unknown[]> {
    const writes: { key: string; value?: string; start: number; end: number }[] = [];
    const stale: unknown[] = [];

    const read = async (sessions: Sessions, key: string): Promise<void> => {
      const start = performance.now();
      const found = await get(sessions, key);
      const own = writes.filter((write) => write.key === key);
      const sources = own.filter(({ value }) => value === found);
      if (found === undefined) sources.push({ key, start: 0, end: 0 });
      const isReplaced = (end: number): boolean =>
        own.some((write) => write.start > end && write.end < start);
      if (sources.every(({ end }) => isReplaced(end))) stale.push({ key, found });
    };
    const write = async (sessions: Sessions, key: string): Promise<void> => {
      const value = Math.random() < 0.7 ? String(writes.length) : undefined;
      const entry = { key, value, start: performance.now(), end: Infinity };
      writes.push(entry);
      await (value === undefined ? sessions.delete(key) : set(sessions, value, key));
      entry.end = performance.now();
    };
    const client = async (): Promise<void> => {
      for (let i = 0; i < 150; i++) {
        const sessions = all[Math.floor(Math.random() * all.length)]!;
        await (Math.random() < 0.5 ? read : write)(sessions, `key${Math.floor(Math.random() * 4)}`);
      }
    };
    await Promise.all(Array.from({ length: 12 }, client));
    return stale;
  }
});
