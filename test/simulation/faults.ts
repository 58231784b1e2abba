import type { Cluster } from './model/cluster.js';
import type { Endpoint } from './model/network.js';
import { Node, type Surroundings } from './model/node.js';
import type { Site } from './site.js';
import type { Users } from './users.js';
import type { Traffic, Wiki } from './wiki.js';

/**
 * The requests a second that three nodes of the model sustain for the plain client, while no other datacenter
 * has load.
 */
export const CAPACITY = 350;
/** The one-way delay that the fault `link slow` adds between datacenters. */
const SLOW_LINK_MS = 400;
/** The one-way delay that the fault `nodes slow` adds between the nodes and the processes. */
const SLOW_NODE_MS = 300;
/** The shortest and longest time for which a flapping node stays frozen, or running. */
const FLAP_MS = [500, 4_000] as const;
/**
 * The delay between the steps after a loss of power: the nodes start, the processes start, the users return.
 */
const POWER_UP_MS = 5_000;

export interface Fault {
  readonly kind: keyof typeof FAULTS;
  readonly datacenter: string;
  /** The start and the duration, in seconds. */
  readonly at: number;
  readonly lasts: number;
  /** For a fault of nodes: their numbers in the datacenter, from 1. The default is all nodes. */
  readonly nodes?: readonly number[];
  /** For a surge, a flood or many logouts: the additional requests, as a share of CAPACITY. */
  readonly load?: number;
  /** For a flood: what it consists of. */
  readonly traffic?: Traffic;
}

/** The parts that a fault affects. */
export interface FaultTarget extends Surroundings {
  readonly fault: Fault;
  readonly cluster: Cluster;
  readonly nodes: Node[];
  readonly site: Site;
  readonly otherSite: Site;
  readonly users: Users;
  readonly wiki: Wiki;
}

/** Ends a fault. */
type Repair = () => void;

/**
 * The faults from which a seed chooses first. It chooses by position,
 * so adding or moving an entry changes their schedules.
 */
export const BASIC_FAULTS = {
  'nodes killed': local((target) => all(target.nodes.map((node) => kill(node, target)))),
  'nodes frozen': local(freeze),
  'nodes dark': local(darken),
  'nodes parted from their peers': local(({ network, nodes }) =>
    network.obstruct((one, other) => isAmong(one, nodes) && other instanceof Node),
  ),
  'nodes flapping': local(flap),
  'link cut': (target) => target.network.obstruct(crossesLink(target)),
  'link cut for nodes': (target) =>
    target.network.obstruct(
      (one, other) => one instanceof Node && other instanceof Node && crossesLink(target)(one, other),
    ),
  'link slow': (target) => target.network.obstruct(crossesLink(target), SLOW_LINK_MS),
  'hints late': ({ nodes }) => {
    for (const node of nodes) node.hintPauses++;
    return () => nodes.forEach((node) => node.hintPauses--);
  },
  'power lost': local(losePower),
  'users sent elsewhere': sendUsersAway,
  surge: ({ users, fault: { load = 1 } }) => {
    users.surgePerSecond += load * CAPACITY;
    return () => (users.surgePerSecond -= load * CAPACITY);
  },
  deployment: ({ site }) => (site.deploy(), () => undefined),
  'process killed': local(({ site }) => {
    if (site.pods[0]) site.kill(site.pods[0]);
    return () => site.startMissing();
  }),
  'process paused': local(({ site, clock }) =>
    all(site.pods.slice(0, 1).map(({ actor }) => clock.pause(actor))),
  ),
  'process without network': local(
    ({
      site: {
        pods: [pod],
      },
      network,
    }) => network.obstruct((one) => one === pod),
  ),
} satisfies Record<string, (target: FaultTarget) => Repair>;

/** The kinds of faults. Each function starts a fault, and returns the function that ends it. */
export const FAULTS = {
  ...BASIC_FAULTS,
  flood: ({ wiki, users, random, fault: { traffic = 'wiki users', load = 1 } }) => {
    users.floods++;
    return all([wiki.start(traffic, load * CAPACITY, random), () => users.floods--]);
  },
  // Unlike a flood, this load is meant to be far below the capacity, so it excuses no failure.
  'many logouts': ({ wiki, random, fault: { load = 0.05 } }) =>
    wiki.start('plain deletes', load * CAPACITY, random),
  'all processes killed': local(({ site }) => {
    for (const pod of site.pods) site.kill(pod);
    return () => site.startMissing();
  }),
  'nodes slow': ({ network, nodes }) =>
    network.obstruct((one, other) => isAmong(one, nodes) && !(other instanceof Node), SLOW_NODE_MS),
} satisfies Record<string, (target: FaultTarget) => Repair>;

export function isOverload({ kind }: Fault): boolean {
  return kind === 'surge' || kind === 'flood';
}

export function describeFault({ kind, datacenter, nodes, load, traffic }: Fault): string {
  const detail = nodes?.join(', ') ?? (load && `${Math.round(load * 100)} % of the capacity`);
  return `${datacenter}: ${kind}${traffic ? ` of ${traffic}` : ''}${detail ? ` (${detail})` : ''}`;
}

/** Marks a fault as local: while it lasts, failed requests in its datacenter break no rule. */
function local(start: (target: FaultTarget) => Repair): (target: FaultTarget) => Repair {
  return (target) => all([target.site.markUnhealthy(), start(target)]);
}

function all(repairs: Repair[]): Repair {
  return () => repairs.forEach((repair) => repair());
}

function isAmong(endpoint: Endpoint, endpoints: readonly Endpoint[]): boolean {
  return endpoints.includes(endpoint);
}

function crossesLink({ fault: { datacenter } }: FaultTarget): (one: Endpoint, other: Endpoint) => boolean {
  return (one, other) => one.datacenter === datacenter && other.datacenter !== datacenter;
}

/** Kills a node. If two faults kill the same node, the first fault to end restarts it. */
function kill(node: Node, { cluster }: FaultTarget): Repair {
  node.kill();
  cluster.noticeChange();
  return () => {
    if (!node.actor.isAlive) node.restart();
    cluster.noticeChange();
  };
}

function freeze({ nodes, clock, cluster }: FaultTarget): Repair {
  const thaw = all(nodes.map(({ actor }) => clock.pause(actor)));
  cluster.noticeChange();
  return all([thaw, () => cluster.noticeChange()]);
}

/** Blocks all traffic to and from the nodes, without closing their connections. */
function darken({ network, nodes }: FaultTarget): Repair {
  return network.obstruct((one) => isAmong(one, nodes));
}

/** Freezes and thaws the nodes every few seconds. */
function flap(target: FaultTarget): Repair {
  const { clock, random } = target;
  const times = random.fork();
  let thaw: Repair | undefined;
  const toggle = (): void => {
    thaw = thaw ? void thaw() : freeze(target);
    timer = clock.after(times.between(...FLAP_MS), clock.world, toggle);
  };
  let timer = clock.after(0, clock.world, toggle);
  return () => (timer.clear(), thaw?.());
}

/**
 * Kills the nodes and processes of a datacenter, and sends its users elsewhere. The network is blocked first,
 * because machines without power close no connections.
 */
function losePower(target: FaultTarget): Repair {
  const { site, nodes, clock } = target;
  const restart = all([darken(target), ...nodes.map((node) => kill(node, target))]);
  const bringUsersBack = all([sendUsersAway(target), site.markUnhealthy()]);
  for (const pod of site.pods) site.kill(pod);
  return () => {
    restart();
    clock.after(POWER_UP_MS, clock.world, () => site.startMissing());
    clock.after(2 * POWER_UP_MS, clock.world, bringUsersBack);
  };
}

function sendUsersAway({ users, otherSite }: FaultTarget): Repair {
  users.detours.push(otherSite);
  return () => users.detours.pop();
}
