import { CAPACITY, type Fault } from './faults.js';
import { MEDIAWIKI_TIMEOUT_MS, type Schedule } from './schedule.js';
import type { Traffic } from './wiki.js';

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
  const users = { sessions: 200, perSecond: [20, 0], clientTimeoutMs: MEDIAWIKI_TIMEOUT_MS };
  return { seed: 1, processes: 1, ...layout, ...users, faults, ...changes };
}

/** Returns the schedule for an event of `test/faults`, whose clients wait 20 s for a response. */
function event(...faults: Fault[]): Schedule {
  return testbed(faults, { clientTimeoutMs: 20_000 });
}

/** The events that `test/faults` runs on real nodes, under the same names, to calibrate the model. */
export const CASES = {
  'one-frozen': event(eqiad('nodes frozen', [5, 15], { nodes: [1] })),
  'two-frozen': event(eqiad('nodes frozen', [5, 35], { nodes: [2, 3] })),
  'three-killed': event(eqiad('nodes killed', [5, 45])),
  'unavailable-coordinator': event(eqiad('nodes parted from their peers', [5, 39], { nodes: [1] })),
  'datacenters-parted': event(eqiad('link cut for nodes', [5, 50])),
  'pause-then-cut': event(eqiad('nodes frozen', [5, 2]), eqiad('link cut', [19, 30])),
  'pause-then-remote-dark': event(
    eqiad('nodes frozen', [5, 2]),
    codfw('nodes frozen', [19, 30], { nodes: [1, 2] }),
  ),
  'cut-in-fallback': event(eqiad('nodes frozen', [5, 30]), eqiad('link cut', [60, 20])),
  'cut-then-local-dark': event(
    eqiad('link cut', [5, 10]),
    eqiad('nodes frozen', [30, 40], { nodes: [1] }),
    eqiad('nodes frozen', [40, 30], { nodes: [2] }),
  ),
  'behind-after-cut': event(
    eqiad('link cut for nodes', [5, 72]),
    eqiad('users sent elsewhere', [5, 77]),
    eqiad('hints late', [5, 127]),
  ),
  'behind-after-power-loss': event(eqiad('power lost', [5, 65]), eqiad('hints late', [5, 125])),
} satisfies Record<string, Schedule>;

/** When a flood begins, in seconds. By then, the new processes have confirmed their first reads. */
export const FLOOD_AT = 22;
/** Limits the aftermath of a case, because a service that has collapsed costs CPU time. */
const BOUNDED = { maxAftermathSeconds: 180 };

/** Returns a schedule in which a flood raises the load of a wiki to a multiple of the capacity. */
export function flood(
  traffic: Traffic,
  { times, lasts, wikiLoad = 0.2 }: { times: number; lasts: number; wikiLoad?: number },
): Schedule {
  const fault = eqiad('flood', [FLOOD_AT, lasts], { traffic, load: times - wikiLoad });
  return testbed([fault], { ...BOUNDED, processes: 4, perSecond: [5, 0], wikiLoad });
}

/** Events in which the remedies of a service, or the reactions of MediaWiki, can keep an outage going. */
export const RECOVERY_CASES = {
  'final-deletes': flood('final deletes', { times: 1.2, lasts: 20 }),
  'expired-cookies': flood('expired cookies', { times: 2, lasts: 25 }),
  'wiki-users': { ...flood('wiki users', { times: 1.2, lasts: 40, wikiLoad: 0.33 }), processes: 8 },
  'datacenter-returns': testbed(
    [codfw('nodes killed', [5, 300]), eqiad('many logouts', [5, 300], { load: 20 / CAPACITY })],
    { processes: 8, perSecond: [30, 0] },
  ),
  'slow-then-pause': testbed([eqiad('nodes slow', [0, 120]), eqiad('nodes frozen', [60, 3])], {
    ...BOUNDED,
    datacenters: ['eqiad'],
    perSecond: [60],
  }),
  crawlers: flood('crawlers', { times: 10, lasts: 15, wikiLoad: 0.33 }),
} satisfies Record<string, Schedule>;
