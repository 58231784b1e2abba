import { MemoryClaimStore } from './memory-claim.store.js';

const row = { table: 'kask.values', key: 'key' };
const claim = { row, slot: 'slot', version: 1, owner: 'a', isWaiting: false, since: 1, ttlSeconds: 30 };
let store: MemoryClaimStore;

beforeEach(() => {
  jest.useFakeTimers();
  store = new MemoryClaimStore();
});
afterEach(() => jest.useRealTimers());

it('keeps the next claim in a slot when the earlier one is removed or expires', async () => {
  await store.put(claim);
  await store.put({ ...claim, version: 2, ttlSeconds: 60 });
  await store.remove(claim);
  jest.advanceTimersByTime(30_000);
  expect(await store.list(row)).toEqual([{ ...claim, version: 2 }]);
});

it('refuses a lock above 100,000, and has room again when they expire', async () => {
  for (let i = 0; i < 100_000; i++) void store.put({ ...claim, row: { ...row, key: `${i}` } });
  await expect(store.put(claim)).rejects.toThrow('too many sessions are locked');
  jest.advanceTimersToNextTimer();
  await expect(store.put(claim)).resolves.toBeUndefined();
});
