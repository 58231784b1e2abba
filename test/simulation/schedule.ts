import { BASIC_FAULTS, CAPACITY, type Fault } from './faults.js';
import type { Layout } from './model/cluster.js';
import { Random } from './model/random.js';
import { TRAFFIC, type Traffic } from './wiki.js';

/** A cluster, its load, and the faults that happen to it. */
export interface Schedule extends Layout {
  /** Decides the requests and everything else that is random. */
  readonly seed: number;
  /** The number of processes of the service in each datacenter. */
  readonly processes: number;
  /** The number of sessions that the users of each datacenter have at the start. */
  readonly sessions: number;
  /** The requests a second in each datacenter, in the order of `datacenters`. */
  readonly perSecond: readonly number[];
  /** The steady load of wiki users in the first datacenter, as a share of CAPACITY. The default is none. */
  readonly wikiLoad?: number;
  /** How long the service has to return to normal after the last fault. The default is an hour. */
  readonly maxAftermathSeconds?: number;
  readonly clientTimeoutMs: number;
  /** Whether some logouts send a second DELETE. The default is no, as in `test/faults`. */
  readonly deletesTwice?: boolean;
  readonly faults: readonly Fault[];
}

/** How long MediaWiki waits for a response. */
export const MEDIAWIKI_TIMEOUT_MS = 3_000;
const KINDS = Object.keys(BASIC_FAULTS) as Fault['kind'][];
/**
 * The ranges for the duration of a fault: pauses, and outages that end before or after the failure detector
 * notices them. A range that is listed more often is chosen more often.
 */
const DURATIONS_SECONDS = [
  [1, 4],
  [1, 4],
  [4, 20],
  [4, 20],
  [4, 20],
  [20, 60],
  [20, 60],
  [20, 60],
] as const;
/** The share of faults that last for minutes, and the range of their duration. */
const LONG_FAULTS = { share: 0.02, seconds: [180, 720] } as const;
/** The longest surge. Surges are short because they cause most of the requests, and so of the CPU time. */
const MAX_SURGE_SECONDS = 12;
/**
 * The share of the schedules with a surge that get a flood in its place, and the highest load of a flood.
 * Floods replace surges so that they add little CPU time.
 */
const FLOODS = { share: 0.7, maxLoad: 3 };
/**
 * The share of the other schedules that get a long outage with many logouts, and its duration. Few do,
 * because each has thousands of deletes.
 */
const LONG_OUTAGES = { share: 0.03, seconds: [120, 300] } as const;

/**
 * Returns the schedule of a seed, with up to three basic faults. Each begins during the previous one, or soon
 * after its end.
 */
export function generateSchedule(seed: number): Schedule {
  const random = new Random(seed);
  const datacenters = ['eqiad', 'codfw', 'drmrs'].slice(0, random.pick([2, 2, 2, 3]));
  const nodesPerDatacenter = random.pick([3, 3, 3, 6]);
  const faults: Fault[] = [];
  let at = random.between(5, 45);
  for (let count = random.pick([1, 2, 2, 3, 3]); count > 0; count--) {
    const place = { datacenter: random.pick(datacenters), at: Math.round(at * 10) / 10 };
    const fault = { ...place, ...randomFault(random, nodesPerDatacenter) };
    faults.push(fault);
    at += random.between(0, fault.lasts + 20);
  }
  const perSecond = random.pick([2, 2, 3, 3, 5, 5, 10]);
  const schedule = {
    seed,
    datacenters,
    nodesPerDatacenter,
    hintsPerSecond: random.pick([1, 5, 1_000]),
    processes: random.pick(faults.some(({ kind }) => kind === 'surge') ? [1, 2, 8] : [1, 2]),
    sessions: random.pick([20, 100, 400]),
    perSecond: datacenters.map(() => perSecond),
    clientTimeoutMs: MEDIAWIKI_TIMEOUT_MS,
    deletesTwice: seed % 2 === 1,
    faults,
  };
  const chance = 1 - random.next();
  if (faults.some(({ kind }) => kind === 'surge'))
    return chance < FLOODS.share ? withFloods(schedule, random) : schedule;
  return chance < LONG_OUTAGES.share ? withLongOutage(schedule, random) : schedule;
}

/** Replaces each surge with a flood of a random kind. */
function withFloods(schedule: Schedule, random: Random): Schedule {
  const faults = schedule.faults.map((fault): Fault => {
    if (fault.kind !== 'surge') return fault;
    const traffic = random.pick(Object.keys(TRAFFIC) as Traffic[]);
    return { ...fault, kind: 'flood', traffic, load: Math.min(fault.load!, FLOODS.maxLoad) };
  });
  return { ...schedule, faults };
}

/** Adds an outage of the second datacenter, during which many users of the first one log out. */
function withLongOutage(schedule: Schedule, random: Random): Schedule {
  const [healthy, lost] = schedule.datacenters as [string, string];
  const time = { at: schedule.faults[0]!.at, lasts: Math.round(random.between(...LONG_OUTAGES.seconds)) };
  const kind = random.pick(['nodes killed', 'link cut', 'power lost'] as const);
  const faults: Fault[] = [
    { ...time, kind, datacenter: lost },
    { ...time, kind: 'many logouts', datacenter: healthy, load: random.pick([10, 20]) / CAPACITY },
    ...schedule.faults,
  ];
  // Slow hints would prolong the run by many minutes.
  return { ...schedule, faults, processes: random.pick([2, 8]), hintsPerSecond: 1_000 };
}

function randomFault(random: Random, nodesPerDatacenter: number): Omit<Fault, 'datacenter' | 'at'> {
  const kind = random.pick(KINDS);
  const [min, max] = random.next() < LONG_FAULTS.share ? LONG_FAULTS.seconds : random.pick(DURATIONS_SECONDS);
  const lasts = Math.round(random.between(min, max));
  if (kind === 'surge')
    return { kind, lasts: Math.min(lasts, MAX_SURGE_SECONDS), load: random.pick([0.5, 0.8, 1.5, 3, 10]) };
  if (!kind.startsWith('nodes')) return { kind, lasts };
  const nodes = Array.from({ length: nodesPerDatacenter }, (_, i) => i + 1);
  for (const count = random.pick([1, 2, nodes.length]); nodes.length > count;)
    nodes.splice(nodes.indexOf(random.pick(nodes)), 1);
  return { kind, lasts, nodes };
}
