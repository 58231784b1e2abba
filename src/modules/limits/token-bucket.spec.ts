import { TokenBucket } from './token-bucket.js';

let now: number;
let budget: TokenBucket;

beforeEach(() => {
  now = 0;
  jest.spyOn(performance, 'now').mockImplementation(() => now);
  budget = new TokenBucket(1_000);
});

afterEach(() => jest.restoreAllMocks());

/** Returns how many values of 100 bytes the budget allows now. */
function writeAll(): number {
  let written = 0;
  for (; budget.secondsUntil(100) === 0; written++) budget.take(100);
  return written;
}

describe('TokenBucket', () => {
  it('allows a burst of ten seconds, and then the rate', () => {
    expect(writeAll()).toBe(100);
    expect(budget.secondsUntil(100)).toBeCloseTo(0.1);
    now += 2_000;
    expect(writeAll()).toBe(20);
    now += 3_600_000;
    expect(writeAll()).toBe(100);
  });

  it('limits the average rate for values of any size', () => {
    let written = 0;
    for (; now < 600_000; now += 7) {
      const bytes = (now * 7_919) % 5_003;
      if (budget.secondsUntil(bytes) > 0) continue;
      budget.take(bytes);
      written += bytes;
    }
    expect(written).toBeLessThanOrEqual(600_000 + 10_000);
    expect(written).toBeGreaterThan(580_000);
  });

  it('allows a value larger than the burst once it is full, and nothing more until the budget has recovered', () => {
    expect(budget.secondsUntil(50_000)).toBe(0);
    budget.take(50_000);
    expect(budget.secondsUntil(0)).toBeCloseTo(40);
    expect(budget.secondsUntil(1)).toBeCloseTo(40.001);
    expect(budget.secondsUntil(50_000)).toBeCloseTo(50);
    now += 50_000;
    expect(budget.secondsUntil(50_000)).toBe(0);
  });
});
