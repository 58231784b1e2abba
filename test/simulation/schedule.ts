import { type Fault, FAULTS } from './faults.js';
import type { Layout } from './model/cluster.js';
import { Random } from './model/random.js';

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
  readonly clientTimeoutMs: number;
  readonly faults: readonly Fault[];
}

/** How long MediaWiki waits for a response. */
export const MEDIAWIKI_TIMEOUT_MS = 3_000;
const KINDS = Object.keys(FAULTS) as Fault['kind'][];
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
 * Returns the schedule of a seed, with up to three faults. Each fault begins during the previous one, or soon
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
  return {
    seed,
    datacenters,
    nodesPerDatacenter,
    hintsPerSecond: random.pick([1, 5, 1_000]),
    processes: random.pick(faults.some(({ kind }) => kind === 'surge') ? [1, 2, 8] : [1, 2]),
    sessions: random.pick([20, 100, 400]),
    perSecond: datacenters.map(() => perSecond),
    clientTimeoutMs: MEDIAWIKI_TIMEOUT_MS,
    faults,
  };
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
