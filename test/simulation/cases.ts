import type { Fault } from './faults.js';
import type { Schedule } from './schedule.js';

type Seconds = [at: number, lasts: number];

function faultIn(datacenter: string) {
  return (kind: Fault['kind'], [at, lasts]: Seconds, details?: Partial<Fault>): Fault => ({
    kind,
    datacenter,
    at,
    lasts,
    ...details,
  });
}

export const eqiad = faultIn('eqiad');
export const codfw = faultIn('codfw');

/** Returns a schedule with the layout of `test/faults`, and with users only in eqiad. */
export function testbed(faults: readonly Fault[], changes?: Partial<Schedule>): Schedule {
  const layout = { datacenters: ['eqiad', 'codfw'], nodesPerDatacenter: 3, hintsPerSecond: 1_000 };
  return { seed: 1, ...layout, processes: 1, sessions: 200, perSecond: [20, 0], faults, ...changes };
}

/** The events that `test/faults` runs on real nodes, under the same names. docs/change/simulation.md has both results. */
export const CASES = {
  'one-frozen': testbed([eqiad('nodes frozen', [10, 15], { nodes: [1] })]),
  'two-frozen': testbed([eqiad('nodes frozen', [10, 35], { nodes: [2, 3] })]),
  'pause-then-cut': testbed([eqiad('nodes frozen', [10, 2]), eqiad('link cut', [24, 30])]),
  'pause-then-remote-dark': testbed([
    eqiad('nodes frozen', [10, 2]),
    codfw('nodes frozen', [24, 30], { nodes: [1, 2] }),
  ]),
  'cut-then-local-dark': testbed([
    eqiad('link cut', [10, 10]),
    eqiad('nodes frozen', [35, 40], { nodes: [1] }),
    eqiad('nodes frozen', [45, 30], { nodes: [2] }),
  ]),
} satisfies Record<string, Schedule>;
