import { Settings } from '../../config/settings.js';
import { ConcurrencyLimitService } from './concurrency-limit.service.js';
import { storageTimeoutMs } from './storage-timeout.js';

const SETTINGS = new Settings();
const TIMEOUT_MS = storageTimeoutMs(SETTINGS);

describe('ConcurrencyLimitService', () => {
  let now: number;
  let limit: ConcurrencyLimitService;
  let rejected: number;
  /** The limits of all processes; `limit` is the first. */
  let limits: ConcurrencyLimitService[];
  /** The operations in progress, with their start times. */
  let queue: { start: number; limit: ConcurrencyLimitService }[];
  /** Operations that have timed out. The storage still executes them before the others. */
  let abandoned: number;

  beforeEach(() => {
    now = 0;
    // A spy would record millions of calls.
    performance.now = () => now;
    limit = new ConcurrencyLimitService(SETTINGS);
    limits = [limit];
    rejected = 0;
    queue = [];
    abandoned = 0;
  });
  afterEach(() => void Reflect.deleteProperty(performance, 'now'));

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
    for (let [due, arrivals, started] = [0, 0, 0]; now < end; now += STEP_MS) {
      for (arrivals += (demand * STEP_MS) / 1_000; arrivals >= 1; arrivals--)
        begin(limits[started++ % limits.length]!);
      for (; oldestMs() >= TIMEOUT_MS; abandoned++) endOldest();
      for (due += (capacity * STEP_MS) / 1_000; due >= 1 && abandoned > 0; due--) abandoned--;
      for (; due >= 1 && oldestMs() >= latencyMs; due--) if (endOldest() <= 1_000) completedInTime++;
      due = Math.min(due, capacity / 10);
    }
    return completedInTime / seconds;
  }

  function begin(own: ConcurrencyLimitService): void {
    if (own.isReached) return void rejected++;
    own.begin();
    queue.push({ start: now, limit: own });
  }

  const oldestMs = (): number => now - (queue[0]?.start ?? now);

  function endOldest(): number {
    const durationMs = oldestMs();
    queue.shift()!.limit.end(durationMs);
    return durationMs;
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

  it('does not take the pauses of a throttled node for a queue', () => {
    load(5, { capacity: 1_000, demand: 300, latencyMs: 10 });
    const throttled = { capacity: 300, demand: 900, latencyMs: 150 };
    load(15, throttled);
    expect(load(10, throttled)).toBeGreaterThan(0.9 * throttled.capacity);
  });

  it.each([135, 330])('lets eight processes share a capacity of 100/s at a demand of %d/s', (demand) => {
    limits = Array.from({ length: 8 }, () => new ConcurrencyLimitService(SETTINGS));
    load(40, { capacity: 100, demand, latencyMs: 10 });
    expect(load(120, { capacity: 100, demand, latencyMs: 10 })).toBeGreaterThan(90);
  });

  it('returns to 1,024 after an outage, even at a low load', () => {
    load(60, { capacity: 0, demand: 1_000, latencyMs: 10 });
    load(20, { capacity: 5_000, demand: 100, latencyMs: 10 });
    expect(limit.max).toBe(1_024);
  });

  it('does not rise while the storage is unavailable', () => {
    load(60, { capacity: 0, demand: 1_000, latencyMs: 10 });
    while (queue.length > 0) endOldest();
    for (const end = now + 10_000; now < end; now += 10) {
      limit.begin();
      limit.end(0, true);
    }
    expect(limit.max).toBe(8);
  });

  it('falls to 8 at least, and recovers within seconds', () => {
    load(60, { capacity: 10, demand: 1_000, latencyMs: 10 });
    expect(limit.max).toBe(8);
    load(20, { capacity: 100_000, demand: 20_000, latencyMs: 20 });
    rejected = 0;
    load(5, { capacity: 100_000, demand: 10_000, latencyMs: 20 });
    expect(rejected).toBe(0);
  });
});
