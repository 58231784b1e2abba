import { NodeHealth } from './node-health.js';

let probeSucceeds: boolean;
let isLastNode: boolean;
let probes: number;
let changes: string[];
let health: NodeHealth;

const fail = (times: number): void => {
  for (let i = 0; i < times; i++) health.recordFailure('refused');
};
const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);

beforeEach(() => {
  jest.useFakeTimers();
  probeSucceeds = false;
  isLastNode = false;
  probes = 0;
  changes = [];
  health = new NodeHealth({
    isLastNode: () => isLastNode,
    probe: () => (probes++, probeSucceeds ? Promise.resolve() : Promise.reject(new Error('failed'))),
    onChange: (isDeprioritized, reason) =>
      changes.push(`${isDeprioritized ? 'deprioritized' : 'recovered'}: ${reason}`),
  });
});

afterEach(() => {
  health.close();
  jest.useRealTimers();
});

describe('a node', () => {
  it('is deprioritized once, after five failures in a row', () => {
    fail(4);
    expect(health.isDeprioritized).toBe(false);
    fail(3);
    expect(health.isDeprioritized).toBe(true);
    expect(changes).toEqual(['deprioritized: refused']);
  });

  it('is deprioritized when every third request fails, but not when every tenth does', () => {
    const failEvery = (nth: number): void => {
      for (let i = 1; i <= 300; i++)
        if (i % nth === 0) fail(1);
        else health.recordSuccess();
    };
    failEvery(10);
    expect(health.isDeprioritized).toBe(false);
    failEvery(3);
    expect(health.isDeprioritized).toBe(true);
  });

  it('is not deprioritized while it is the last one', () => {
    isLastNode = true;
    fail(20);
    expect(health.isDeprioritized).toBe(false);
    isLastNode = false;
    fail(1);
    expect(health.isDeprioritized).toBe(true);
  });

  it('is probed after 200 ms and then after 1, 2 and 4 seconds, and recovers after three successes in a row', async () => {
    fail(5);
    await pass(199);
    expect(probes).toBe(0);
    await pass(3_001);
    expect(probes).toBe(3);
    probeSucceeds = true;
    await pass(4_000);
    expect([probes, health.isDeprioritized]).toEqual([4, true]);
    probeSucceeds = false;
    await pass(200);
    probeSucceeds = true;
    await pass(4_000);
    expect(health.isDeprioritized).toBe(true);
    await pass(400);
    expect(health.isDeprioritized).toBe(false);
    expect(changes).toEqual(['deprioritized: refused', 'recovered: 3 probes succeeded']);
    fail(4);
    expect(health.isDeprioritized).toBe(false);
  });

  it('is probed later each time that it fails soon after its recovery, up to half a minute', async () => {
    probeSucceeds = true;
    const seconds: number[] = [];
    for (let i = 0; i < 8; i++) {
      fail(5);
      const began = performance.now();
      while (health.isDeprioritized) await pass(100);
      seconds.push(Math.round((performance.now() - began) / 100) / 10);
    }
    expect(seconds).toEqual([0.6, 1.4, 2.4, 4.4, 8.4, 16.4, 30.4, 30.4]);
    await pass(3_001);
    fail(5);
    await pass(600);
    expect(health.isDeprioritized).toBe(false);
  });

  it('is not probed after it was closed, not even if a probe was running', async () => {
    fail(5);
    const probing = pass(200);
    health.close();
    await probing;
    await pass(10_000);
    expect(probes).toBeLessThanOrEqual(1);
    expect(changes).toHaveLength(1);
  });
});
