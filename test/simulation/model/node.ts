import { Actor, type Clock } from './clock.js';
import type { Endpoint, Network } from './network.js';
import type { Random } from './random.js';

/**
 * The mean CPU time to coordinate a statement, or to execute it as a replica. CAPACITY in `faults.ts` follows
 * from this value.
 */
const TASK_MS = 2.5;
/**
 * How many statements a node coordinates at a time: the default of `native_transport_max_threads`. A
 * statement blocks its thread until it ends.
 */
const THREADS = 128;
/** The wait for the CPU above which a node counts as overloaded. Rule 1 then excuses failed requests. */
const OVERLOADED_MS = 250;
/** The shortest and longest time until the failure detector marks an unreachable node as down. */
const CONVICTION_MS = [19_000, 28_000] as const;
/** The shortest and longest time until gossip marks a node as up after its return. */
const RETURN_MS = [500, 2_000] as const;
/** The longest time from marking a node as up to its first hint. Cassandra dispatches hints every 10 s. */
const HINTS_START_MS = 10_000;

/** The content of a row, with its write timestamp in microseconds. A cell without a value is a tombstone. */
export interface Cell {
  readonly value: Buffer | undefined;
  readonly timestamp: number;
  /** Only metadata expires. In milliseconds since the epoch. */
  readonly expiresAt?: number;
}

/** The cells of a partition, by the name of their item. The row of a session is the item NO_ITEM. */
export type Partition = Map<string, Cell>;
export const NO_ITEM = '';

/** The parts that everything in one simulation shares. */
export interface Surroundings {
  readonly clock: Clock;
  readonly network: Network;
  readonly random: Random;
}

/** A node's knowledge of another node. */
interface Peer {
  /** Whether the other node really answers. Until `noticedAt`, the failure detector reports the opposite. */
  isReachable: boolean;
  /** The virtual time at which the failure detector notices the last change of `isReachable`. */
  noticedAt: number;
  /** The virtual time from which hints may be delivered. */
  hintsFrom: number;
  /** The writes that the other node has missed, the oldest first. */
  readonly hints: { key: string; cells: Partition }[];
}

/**
 * Returns whether `cell` replaces `other`. As in Cassandra, the later timestamp wins, and a tombstone wins a
 * tie.
 */
export function isNewer(cell: Cell, other: Cell | undefined): boolean {
  if (!other) return true;
  return (
    cell.timestamp > other.timestamp || (cell.timestamp === other.timestamp && !cell.value && !!other.value)
  );
}

/** Adds the cells to a partition, unless it already has newer ones. */
export function merge(partition: Partition, cells: Partition): Partition {
  for (const [item, cell] of cells) if (isNewer(cell, partition.get(item))) partition.set(item, cell);
  return partition;
}

/**
 * A Cassandra node. Its rows and hints survive a restart. It has one CPU that runs tasks in the order of
 * their arrival, so latency grows with load. Its failure detector notices each change of another node only
 * after a delay. Until then, the node waits for dead replicas, or ignores replicas that have returned.
 */
export class Node implements Endpoint {
  actor = new Actor();
  readonly partitions = new Map<string, Partition>();
  /** For each connected client, the function that closes its connection. */
  readonly clients = new Map<Endpoint, () => void>();
  /** The latest virtual time at which the node is known to be overloaded. It can lie in the future. */
  overloadedAt = -Infinity;
  /** The number of faults that hold back the hints for this node. */
  hintPauses = 0;
  /** Called for each tombstone that the node gets, even if the row has a newer cell. */
  onTombstone?: (key: string, cell: Cell) => void;
  private readonly peers = new Map<Node, Peer>();
  private busyUntil = 0;
  private threads = 0;
  private waiting: (() => void)[] = [];

  constructor(
    readonly name: string,
    readonly datacenter: string,
    private readonly surroundings: Surroundings,
  ) {}

  get hasHints(): boolean {
    return [...this.peers.values()].some(({ hints }) => hints.length > 0);
  }

  /** Whether this node answers the endpoint. */
  answers(endpoint: Endpoint): boolean {
    return this.actor.isAlive && this.actor.pauses === 0 && this.surroundings.network.isOpen(endpoint, this);
  }

  /** Whether the failure detector of this node considers the other one alive. */
  considersAlive(other: Node): boolean {
    const peer = this.peers.get(other);
    return !peer || peer.isReachable === this.surroundings.clock.now >= peer.noticedAt;
  }

  /**
   * Checks whether the other node is reachable. After a change, chooses when the failure detector notices it.
   */
  watch(other: Node): void {
    const { clock, random } = this.surroundings;
    const peer = this.peer(other);
    const isReachable = other.answers(this);
    if (isReachable === peer.isReachable) return;
    const isNoticed = this.considersAlive(other) === isReachable;
    const [min, max] = isReachable ? RETURN_MS : CONVICTION_MS;
    peer.isReachable = isReachable;
    peer.noticedAt = isNoticed ? clock.now : clock.now + random.between(min, max);
    peer.hintsFrom = peer.noticedAt + random.between(0, HINTS_START_MS);
  }

  /** Ends the node's process, and closes the connections of its clients, as the kernel would. */
  kill(): void {
    this.actor.isAlive = false;
    for (const [client, close] of this.clients) this.surroundings.network.send(this, client, close);
    this.clients.clear();
  }

  restart(): void {
    this.actor = new Actor();
    this.busyUntil = this.threads = 0;
    this.waiting = [];
    for (const peer of this.peers.values()) peer.noticedAt = 0;
  }

  /**
   * Queues a task for the CPU. Drops the task if it would start after `expiresAt`, as Cassandra drops the
   * messages of a request that has timed out.
   */
  compute(task: () => void, expiresAt = Infinity): void {
    const { clock, random } = this.surroundings;
    const start = Math.max(clock.now, this.busyUntil);
    if (start - clock.now > OVERLOADED_MS) this.overloadedAt = Math.min(start, expiresAt);
    if (start > expiresAt) return;
    this.busyUntil = start + TASK_MS * random.between(0.5, 1.5);
    clock.after(this.busyUntil - clock.now, this.actor, task);
  }

  /** Runs a task as soon as a thread is free. The task has to call `releaseThread`. */
  inThread(task: () => void): void {
    if (this.threads === THREADS) return void this.waiting.push(task);
    this.threads++;
    this.compute(task);
  }

  releaseThread(): void {
    this.threads--;
    const next = this.waiting.shift();
    if (next) this.inThread(next);
  }

  store(key: string, cells: Partition): void {
    const row = cells.get(NO_ITEM);
    if (row && !row.value) this.onTombstone?.(key, row);
    this.partitions.set(key, merge(this.partitions.get(key) ?? new Map<string, Cell>(), cells));
  }

  addHint(target: Node, key: string, cells: Partition): void {
    this.peer(target).hints.push({ key, cells });
  }

  /** Delivers up to `count` hints to each node that can receive them. Hints cost no CPU time in the model. */
  deliverHints(count: number): void {
    for (const [target, { hints, isReachable, hintsFrom }] of this.peers) {
      const isDue = hints.length > 0 && isReachable && this.surroundings.clock.now >= hintsFrom;
      if (!isDue || target.hintPauses > 0 || !this.answers(target)) continue;
      for (const { key, cells } of hints.splice(0, count)) target.store(key, cells);
    }
  }

  private peer(other: Node): Peer {
    let peer = this.peers.get(other);
    if (!peer) this.peers.set(other, (peer = { isReachable: true, noticedAt: 0, hintsFrom: 0, hints: [] }));
    return peer;
  }
}
