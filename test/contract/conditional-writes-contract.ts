import { setTimeout as sleep } from 'node:timers/promises';
import type { StoredSessions } from '../../src/modules/storage/moves/stored-sessions.js';
import { type Condition, MISS, OK, UNMET } from '../../src/modules/storage/session-store.js';
import { type OpenSessions, withStore } from './session-store-contract.js';

const DAY = 86_400;
const FIRST = Buffer.from('first');
const SECOND = Buffer.from('second');
const WRITERS = 30;

const is =
  (expected: Buffer): Condition =>
  (value) =>
    value.equals(expected);

/** The rules of every SessionStore for writes with a condition. */
export function conditionalWritesContract(name: string, open: () => Promise<OpenSessions>): void {
  describe(`${name}: the contract of conditional writes`, () => {
    let store: StoredSessions;
    let expiryToleranceMs: number;
    let serial = 0;
    const newKey = (): string => `atomic:${Date.now()}-${serial++}`;
    const holding = async (value: Buffer | undefined, ttlSeconds = DAY): Promise<string> => {
      const key = newKey();
      if (value) await store.set(key, value, { condition: 'any', ttlSeconds });
      return key;
    };
    const valueOf = async (key: string): Promise<Buffer | undefined> => (await store.get(key))?.value;

    withStore(open, (opened) => ({ store, expiryToleranceMs } = opened));

    const cases: [string, Condition, Buffer | undefined, boolean][] = [
      ['any, without a value', 'any', undefined, true],
      ['any, with a value', 'any', FIRST, true],
      ['absent, without a value', 'absent', undefined, true],
      ['absent, with a value', 'absent', FIRST, false],
      ['present, without a value', 'present', undefined, false],
      ['present, with a value', 'present', FIRST, true],
      ['equal, without a value', is(FIRST), undefined, false],
      ['equal, with the same value', is(FIRST), FIRST, true],
      ['equal, with another value', is(FIRST), Buffer.from('other'), false],
    ];

    it.each(cases)('set: %s', async (_, condition, before, isMet) => {
      const key = await holding(before);
      expect(await store.set(key, SECOND, { condition, ttlSeconds: DAY })).toBe(isMet ? OK : UNMET);
      expect(await valueOf(key)).toEqual(isMet ? SECOND : before);
    });

    it.each(cases)('renew: %s', async (_, condition, before, isMet) => {
      const key = await holding(before, 100);
      const result = await store.renew(key, { condition, ttlSeconds: DAY });
      const renewed = { outcome: 'ok', session: { value: before, ttlSeconds: DAY } };
      expect(result).toEqual(!before ? MISS : isMet ? renewed : UNMET);
      const found = await store.get(key);
      expect(found?.value).toEqual(before);
      if (found) expect(found.ttlSeconds > 100).toBe(isMet);
    });

    it.each(cases)('delete: %s', async (_, condition, before, isMet) => {
      const key = await holding(before);
      expect(await store.delete(key, { condition })).toBe(isMet ? OK : UNMET);
      expect(await valueOf(key)).toEqual(isMet ? undefined : before);
    });

    it('sets a TTL, or none', async () => {
      const key = newKey();
      await store.set(key, FIRST, { condition: 'absent', ttlSeconds: 0 });
      expect(await store.get(key)).toEqual({ value: FIRST, ttlSeconds: 0 });
      await store.set(key, SECOND, { condition: is(FIRST), ttlSeconds: 1 });
      await sleep(1_000 + expiryToleranceMs);
      expect(await store.get(key)).toBeUndefined();
    });

    it('creates a session again after it has expired or was deleted', async () => {
      const expired = await holding(FIRST, 1);
      const deleted = await holding(FIRST);
      await store.delete(deleted, { condition: 'any' });
      await sleep(1_000 + expiryToleranceMs);
      for (const key of [expired, deleted]) {
        expect(await store.renew(key, { condition: 'any', ttlSeconds: DAY })).toBe(MISS);
        expect(await store.set(key, SECOND, { condition: is(FIRST), ttlSeconds: DAY })).toBe(UNMET);
        expect(await store.set(key, SECOND, { condition: 'absent', ttlSeconds: DAY })).toBe(OK);
      }
    });

    it('does not share memory with the buffer of the caller', async () => {
      const key = newKey();
      const value = Buffer.from('first');
      await store.set(key, value, { condition: 'absent', ttlSeconds: DAY });
      value.fill('x');
      expect(await valueOf(key)).toEqual(FIRST);
      expect(await store.set(key, SECOND, { condition: is(FIRST), ttlSeconds: DAY })).toBe(OK);
    });

    it('lets one of many concurrent clients create a session', async () => {
      const key = newKey();
      const writers = Array.from({ length: WRITERS }, (_, i) =>
        store.set(key, Buffer.from(`writer ${i}`), { condition: 'absent', ttlSeconds: DAY }),
      );
      const created = await Promise.all(writers);
      expect(created.filter((result) => result === OK)).toHaveLength(1);
      expect(await valueOf(key)).toEqual(Buffer.from(`writer ${created.indexOf(OK)}`));
    });

    it('loses no increment of concurrent counters', async () => {
      const key = newKey();
      await store.set(key, Buffer.from('0'), { condition: 'absent', ttlSeconds: DAY });
      const count = async (): Promise<void> => {
        const before = (await valueOf(key))!;
        const after = Buffer.from(String(Number(before) + 1));
        const result = await store.set(key, after, { condition: is(before), ttlSeconds: DAY });
        if (result === UNMET) await count();
      };
      await Promise.all(Array.from({ length: 10 }, count));
      expect(String(await valueOf(key))).toBe('10');
    });

    it('evaluates the condition again if the value changes in the meantime', async () => {
      const key = await holding(Buffer.from('0'));
      const writers = Array.from({ length: 10 }, (_, i) =>
        store.set(key, Buffer.from(`writer ${i}`), { condition: () => true, ttlSeconds: DAY }),
      );
      expect(await Promise.all(writers)).toEqual(Array(10).fill(OK));
    });
  });
}
