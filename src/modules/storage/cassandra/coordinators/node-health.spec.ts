import { NodeHealth } from './node-health.js';

let probeSucceeds: boolean;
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
  probes = 0;
  changes = [];
  health = new NodeHealth({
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

  it('is probed once a second, and recovers after three successes in a row', async () => {
    fail(5);
    for (probeSucceeds of [true, true, false, true, true]) await pass(1_000);
    expect([probes, health.isDeprioritized]).toEqual([5, true]);
    await pass(1_000);
    fail(4);
    await pass(10_000);
    expect([probes, changes]).toEqual([6, ['deprioritized: refused', 'recovered: 3 probes succeeded']]);
  });

  it('needs three new probes if it is deprioritized again', async () => {
    probeSucceeds = true;
    for (let i = 0; i < 2; i++, await pass(3_000)) fail(5);
    expect([probes, health.isDeprioritized]).toEqual([6, false]);
  });

  it.each([0, 5])('is not probed after it was closed with %i failures', async (failures) => {
    fail(failures);
    health.close();
    fail(5);
    await pass(10_000);
    expect(probes).toBe(0);
  });
});
