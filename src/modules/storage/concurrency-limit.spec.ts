import { ConcurrencyLimit } from './concurrency-limit.js';

const TIMEOUT_MS = 2_500;

describe('ConcurrencyLimit', () => {
  let now: number;
  let limit: ConcurrencyLimit;
  let rejected: number;
  /** Start times of the operations in progress. */
  let queue: number[];
  /** Operations that have timed out. The storage still executes them before the others. */
  let abandoned: number;

  beforeEach(() => {
    now = 0;
    jest.spyOn(performance, 'now').mockImplementation(() => now);
    limit = new ConcurrencyLimit(TIMEOUT_MS);
    rejected = 0;
    queue = [];
    abandoned = 0;
  });
  afterEach(() => jest.restoreAllMocks());

  /**
   * Simulates a storage that completes `capacity` operations a second, each after at least `latencyMs`, while clients start
   * `demand` a second. Returns how many a second complete within 1 s.
   */
  function load(
    seconds: number,
    { capacity, demand, latencyMs }: { capacity: number; demand: number; latencyMs: number },
  ): number {
    const STEP_MS = 10;
    let completedInTime = 0;
    const end = now + seconds * 1_000;
    for (let due = 0; now < end; now += STEP_MS) {
      for (let i = 0; i < (demand * STEP_MS) / 1_000; i++) {
        if (limit.isReached) rejected++;
        else {
          limit.begin();
          queue.push(now);
        }
      }
      for (; now - (queue[0] ?? now) >= TIMEOUT_MS; abandoned++) limit.end(now - (queue.shift() as number));
      for (due += (capacity * STEP_MS) / 1_000; due >= 1 && abandoned > 0; due--) abandoned--;
      for (; due >= 1 && now - (queue[0] ?? now) >= latencyMs; due--) {
        const durationMs = now - (queue.shift() as number);
        if (durationMs <= 1_000) completedInTime++;
        limit.end(durationMs);
      }
      due = Math.min(due, capacity / 10);
    }
    return completedInTime / seconds;
  }

  it('does not change while the storage keeps up', () => {
    load(60, { capacity: 5_000, demand: 1_000, latencyMs: 10 });
    expect([rejected, limit.max]).toEqual([0, 1_024]);
  });

  it.each([900, 1_900])('rejects nothing because of a latency of %d ms at a low load', (latencyMs) => {
    load(60, { capacity: 5_000, demand: 100, latencyMs });
    expect(rejected).toBe(0);
  });

  it('adapts to a latency that does not depend on the load', () => {
    load(60, { capacity: 100_000, demand: 8_000, latencyMs: 120 });
    rejected = 0;
    expect(load(10, { capacity: 100_000, demand: 8_000, latencyMs: 120 })).toBeGreaterThan(7_900);
    expect(rejected).toBe(0);
  });

  it('rises to 2,048 while it is reached and the latency is low', () => {
    load(30, { capacity: 100_000, demand: 60_000, latencyMs: 40 });
    expect(limit.max).toBe(2_048);
    rejected = 0;
    load(10, { capacity: 100_000, demand: 30_000, latencyMs: 40 });
    expect(rejected).toBe(0);
  });

  it.each([500, 2_000, 10_000])('keeps the throughput near a capacity of %d/s under overload', (capacity) => {
    load(10, { capacity, demand: 3 * capacity, latencyMs: 10 });
    expect(load(30, { capacity, demand: 3 * capacity, latencyMs: 10 })).toBeGreaterThan(0.9 * capacity);
  });

  it.each([
    { capacity: 80, demand: 100 },
    { capacity: 100, demand: 300 },
  ])('keeps the throughput near $capacity/s at a low demand of $demand/s', (rates) => {
    load(20, { ...rates, latencyMs: 10 });
    expect(load(30, { ...rates, latencyMs: 10 })).toBeGreaterThan(0.9 * rates.capacity);
  });

  it('returns to 1,024 after an outage, even at a low load', () => {
    load(60, { capacity: 0, demand: 1_000, latencyMs: 10 });
    load(15, { capacity: 5_000, demand: 100, latencyMs: 10 });
    expect(limit.max).toBe(1_024);
  });

  it('does not rise while the storage is unavailable', () => {
    load(60, { capacity: 0, demand: 1_000, latencyMs: 10 });
    for (const start of queue.splice(0)) limit.end(now - start);
    for (const end = now + 10_000; now < end; now += 10) {
      limit.begin();
      limit.end(0, true);
    }
    expect(limit.max).toBe(64);
  });

  it('falls to 64 at least, and recovers within seconds', () => {
    load(60, { capacity: 50, demand: 1_000, latencyMs: 10 });
    expect(limit.max).toBe(64);
    load(20, { capacity: 100_000, demand: 20_000, latencyMs: 20 });
    rejected = 0;
    load(5, { capacity: 100_000, demand: 10_000, latencyMs: 20 });
    expect(rejected).toBe(0);
  });
});
