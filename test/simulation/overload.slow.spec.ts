import { CASES, eqiad, testbed } from './cases.js';
import { CAPACITY, type Fault } from './faults.js';
import { Kask } from './kask.js';
import type { Schedule } from './schedule.js';
import { simulate, wrongAnswers } from './simulation.js';

/** The load of a busy process. */
const POD = { perSecond: [110, 0], sessions: 300 };
/**
 * The start and duration of the surge, in seconds. It starts after new processes have confirmed their first
 * reads.
 */
const SURGE = { at: 22, lasts: 10 };
const [START_MS, END_MS] = [SURGE.at * 1_000, (SURGE.at + SURGE.lasts) * 1_000];

interface SurgeOptions {
  processes?: number;
  usualPerSecond?: number;
  faults?: Fault[];
}

/**
 * Raises the load to a multiple of the capacity. `shares` has the part of the capacity that each process has
 * served meanwhile.
 */
async function surge(times: number, { processes = 4, usualPerSecond = 100, faults = [] }: SurgeOptions = {}) {
  const served = new Map<Kask, number>();
  class Counting extends Kask {
    override get = (key: string) => this.count(super.get(key));
    override renew = (key: string) => this.count(super.renew(key));
    override set = (key: string, value: Buffer) => this.count(super.set(key, value));

    private async count<T>(request: Promise<T>): Promise<T> {
      const result = await request;
      if (performance.now() > START_MS && performance.now() < END_MS)
        served.set(this, (served.get(this) ?? 0) + 1);
      return result;
    }
  }
  const fault = eqiad('surge', [SURGE.at, SURGE.lasts], { load: times - usualPerSecond / CAPACITY });
  const result = await simulate(
    testbed([fault, ...faults], { processes, perSecond: [usualPerSecond, 0] }),
    Counting,
  );
  // The other datacenter gets only a few reads with old cookies.
  const counts = [...served.values()].sort((a, b) => b - a).slice(0, processes);
  const linesAfter = (ms: number, pattern: RegExp) =>
    result.timeLine.filter(({ at, text }) => at > ms && pattern.test(text));
  return { ...result, linesAfter, shares: counts.map((count) => count / SURGE.lasts / CAPACITY) };
}

it.each([
  { times: 1.2, processes: 4, least: 0.7 },
  { times: 10, processes: 4, least: 0.6 },
  { times: 3, processes: 16, least: 0.5 },
])(
  'a surge costs only requests, and is not taken for another fault: %j',
  async ({ times, processes, least }) => {
    const { shares, linesAfter, ...result } = await surge(times, { processes });
    expect(shares.reduce((sum, share) => sum + share)).toBeGreaterThan(least);
    expect(Math.min(...shares) / Math.max(...shares)).toBeGreaterThan(0.7);
    expect([wrongAnswers(result), result.violations]).toEqual([0, []]);
    expect(linesAfter(START_MS, /remote datacenter|replication fails|confirming|deprioritized/)).toEqual([]);
    expect(linesAfter(END_MS + 1_000, /: failed/)).toEqual([]);
  },
);

it('fails no request at 90 % of the capacity', async () => {
  expect(await surge(0.9)).toMatchObject({ failed: 0, failedLogouts: 0 });
});

it('does not take an overload that is too mild for a surge for failed replication', async () => {
  const { linesAfter } = await surge(1.2, { usualPerSecond: 250 });
  expect(linesAfter(START_MS, /replication fails/)).toEqual([]);
});

it('starts no fallback in a process that starts during a surge', async () => {
  const { linesAfter } = await surge(2.3, { processes: 8, faults: [eqiad('deployment', [SURGE.at + 1, 1])] });
  expect(linesAfter(START_MS, /using a remote/)).toEqual([]);
});

it('notices within 35 s that the nodes have died in a surge', async () => {
  const { linesAfter } = await surge(2, { faults: [eqiad('nodes dark', [SURGE.at + 4, 36])] });
  expect(linesAfter(START_MS, /using a remote/)).toHaveLength(4);
  expect(linesAfter(START_MS + 39_000, /using a remote|: failed/)).toEqual([]);
});

it.each<[string, Schedule]>([
  ['a pause is followed by a cut', testbed(CASES['pause-then-cut'].faults, POD)],
  ['the link is cut in a fallback', testbed(CASES['cut-in-fallback'].faults, POD)],
  [
    'two of six nodes go dark',
    testbed([eqiad('nodes dark', [5, 8], { nodes: [1, 2] })], { ...POD, nodesPerDatacenter: 6 }),
  ],
])('fails no request of a busy pod if %s', async (_, schedule) => {
  expect(await simulate(schedule, Kask)).toMatchObject({ failed: 0, violations: [] });
});

it('gives no wrong answer to a busy pod after an outage that has lowered its limit', async () => {
  const faults = [
    eqiad('process without network', [5, 8]),
    eqiad('nodes killed', [5, 15]),
    eqiad('hints late', [5, 60]),
  ];
  expect(wrongAnswers(await simulate(testbed(faults, POD), Kask))).toBe(0);
});
