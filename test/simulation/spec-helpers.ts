import { eqiad, testbed } from './cases.js';
import { CAPACITY, type Fault } from './faults.js';
import { Kask } from './kask.js';
import { describeTimeLine } from './report.js';
import type { Schedule } from './schedule.js';
import { type SimulationResult, simulate, wrongAnswers } from './simulation.js';

/** Few requests keep the tests quick. */
export function light(faults: readonly Fault[], changes?: Partial<Schedule>): Schedule {
  return testbed(faults, { perSecond: [4, 0], sessions: 30, ...changes });
}

/** Throws with the time line if Kask breaks a rule. */
export async function run(
  schedule: Schedule,
): Promise<SimulationResult & { wrong: number; fallbacks: number }> {
  const result = await simulate(schedule, Kask);
  if (result.violations.length > 0) throw new Error(describeTimeLine(result));
  const fallbacks = result.timeLine.filter(({ text }) => /^eqiad.*using a remote/.test(text)).length;
  return { ...result, wrong: wrongAnswers(result), fallbacks };
}

/**
 * The start and duration of the surge, in seconds. It starts after new processes have confirmed their first
 * reads.
 */
export const SURGE = { at: 22, lasts: 10 };
export const START_MS = SURGE.at * 1_000;
const END_MS = START_MS + SURGE.lasts * 1_000;

interface SurgeOptions {
  processes?: number;
  usualPerSecond?: number;
  faults?: Fault[];
}

/**
 * Raises the load to a multiple of the capacity. `shares` has the part of the capacity that each process has
 * served meanwhile.
 */
export async function surge(
  times: number,
  { processes = 4, usualPerSecond = 100, faults = [] }: SurgeOptions = {},
) {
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

interface SurgeCase {
  times: number;
  processes: number;
  /** The part of the capacity that all processes together have to serve. */
  least: number;
}

/** Checks that a surge fails requests only while it lasts, and is not taken for another fault. */
export async function expectOnlyLostRequests({ times, processes, least }: SurgeCase): Promise<void> {
  const { shares, linesAfter, ...result } = await surge(times, { processes });
  expect(shares.reduce((sum, share) => sum + share)).toBeGreaterThan(least);
  expect(Math.min(...shares) / Math.max(...shares)).toBeGreaterThan(0.7);
  expect([wrongAnswers(result), result.violations]).toEqual([0, []]);
  expect(linesAfter(START_MS, /remote datacenter|replication fails|confirming|deprioritized/)).toEqual([]);
  expect(linesAfter(END_MS + 1_000, /: failed/)).toEqual([]);
}
