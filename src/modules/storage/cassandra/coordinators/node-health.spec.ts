import { NodeHealth } from './node-health.js';

let readSucceeds: boolean;
let reads: number;
let changes: string[];
let health: NodeHealth;

const fail = (times: number): void => {
  for (let i = 0; i < times; i++) health.recordFailure('refused');
};
const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);

beforeEach(() => {
  jest.useFakeTimers();
  readSucceeds = false;
  reads = 0;
  changes = [];
  health = new NodeHealth({
    sendRecoveryRead: () => (reads++, readSucceeds ? Promise.resolve() : Promise.reject(new Error('failed'))),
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

  it('gets a recovery read once a second, and recovers after three successes in a row', async () => {
    fail(5);
    for (readSucceeds of [true, true, false, true, true]) await pass(1_000);
    expect([reads, health.isDeprioritized]).toEqual([5, true]);
    await pass(1_000);
    fail(4);
    await pass(10_000);
    expect([reads, changes]).toEqual([
      6,
      ['deprioritized: refused', 'recovered: 3 recovery reads succeeded'],
    ]);
  });

  it('needs three new recovery reads if it is deprioritized again', async () => {
    readSucceeds = true;
    for (let i = 0; i < 2; i++, await pass(3_000)) fail(5);
    expect([reads, health.isDeprioritized]).toEqual([6, false]);
  });

  it.each([0, 5])('gets no recovery read after it was closed with %i failures', async (failures) => {
    fail(failures);
    health.close();
    fail(5);
    await pass(10_000);
    expect(reads).toBe(0);
  });
});
