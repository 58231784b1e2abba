import { types } from 'cassandra-driver';
import { HedgePolicy } from './hedge-policy.js';

const { localQuorum, eachQuorum } = types.consistencies;

/** Records answers of `ms`, and every so many answers a slow one. */
function record(policy: HedgePolicy, count: number, ms: number, slow = { every: Infinity, ms: 0 }): void {
  for (let i = 1; i <= count; i++) policy.recordLatency(i % slow.every === 0 ? slow.ms : ms);
}

function takeAll(policy: HedgePolicy): number {
  let tokens = 0;
  while (policy.takeToken()) tokens++;
  return tokens;
}

describe('the delay of hedges', () => {
  it('has a default, which is longer for statements that wait for every datacenter', () => {
    expect([localQuorum, eachQuorum].map((level) => new HedgePolicy({ consistency: level }).delayMs)).toEqual(
      [50, 100],
    );
  });

  it.each([
    ['the latency that 98 % of answers stay below', 40, { every: 100, ms: 900 }, 40, 48],
    ['longer if more answers are slow', 40, { every: 20, ms: 200 }, 200, 240],
    ['at most 250 ms', 40, { every: 20, ms: 900 }, 250, 250],
    ['at least 10 ms', 0.5, { every: 100, ms: 900 }, 10, 10],
  ])('is %s', (_, ms, slow, min, max) => {
    const policy = new HedgePolicy({ consistency: localQuorum });
    record(policy, 1_000, ms, slow);
    expect(policy.delayMs).toBeGreaterThanOrEqual(min);
    expect(policy.delayMs).toBeLessThanOrEqual(max);
  });

  it('follows a change of the latency', () => {
    const policy = new HedgePolicy({ consistency: localQuorum });
    record(policy, 5_000, 20);
    record(policy, 500, 200);
    expect(policy.delayMs).toBeGreaterThan(200);
    record(policy, 2_000, 20);
    expect(policy.delayMs).toBeLessThan(25);
  });
});

describe('the hedge budget', () => {
  it('allows less than one hedge in twenty requests', () => {
    const policy = new HedgePolicy({ consistency: localQuorum });
    takeAll(policy);
    let hedges = 0;
    for (let i = 0; i < 10_000; i++) {
      record(policy, 1, 5);
      if (policy.takeToken()) hedges++;
    }
    expect(hedges / 10_000).toBeGreaterThan(0.035);
    expect(hedges / 10_000).toBeLessThan(0.05);
  });

  it('saves at most 10 tokens, or 30 for deletes that wait for every datacenter', () => {
    const tokens = [localQuorum, eachQuorum].map((level) => {
      const policy = new HedgePolicy({ consistency: level });
      record(policy, 100_000, 5);
      return takeAll(policy);
    });
    expect(tokens).toEqual([10, 30]);
  });

  it('saves only 10 tokens for reads in every datacenter', () => {
    expect(takeAll(new HedgePolicy({ consistency: eachQuorum, columns: ['key'] }))).toBe(10);
  });

  it('allows none once all answers are slow', () => {
    const policy = new HedgePolicy({ consistency: localQuorum });
    record(policy, 1_000, 5);
    takeAll(policy);
    record(policy, 90, 2_000);
    expect(policy.takeToken()).toBe(false);
  });
});
