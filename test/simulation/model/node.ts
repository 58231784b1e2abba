import { Actor, type Clock } from './clock.js';
import type { Endpoint, Network } from './network.js';
import type { Random } from './random.js';

/** The mean CPU time to coordinate a statement, or to execute it as a replica. */
const TASK_MS = 2.5;
/** `native_transport_max_threads`. A statement blocks its thread until it ends. */
const THREADS = 128;
/** A node that takes longer to begin a task counts as overloaded. */
const OVERLOADED_MS = 250;
/** The failure detector convicts a node after this time, and gossip reports its return after the second one. */
const CONVICTION_MS = [19_000, 28_000] as const;
const RETURN_MS = [500, 2_000] as const;
/** The delivery of hints starts within this time after a return. */
const HINTS_START_MS = 10_000;

/** A row has a single value. A tombstone has none. */
export interface Cell {
  readonly value: Buffer | undefined;
  readonly timestamp: number;
}

export interface Surroundings {
  readonly clock: Clock;
  readonly network: Network;
  readonly random: Random;
}

/** A node's knowledge of another node. */
interface Peer {
  isReachable: boolean;
  /** When the failure detector notices the last change. */
  noticedAt: number;
  hintsFrom: number;
  readonly hints: { key: string; cell: Cell }[];
}

/** The latest timestamp wins. Of two equal ones, the tombstone wins. */
export function isNewer(cell: Cell | undefined, other: Cell | undefined): boolean {
  if (!cell || !other) return cell !== undefined;
  return (
    cell.timestamp > other.timestamp || (cell.timestamp === other.timestamp && !cell.value && !!other.value)
  );
}

/** A Cassandra node: its rows and hints, which survive a restart, and its CPU, threads and failure detector. */
export class Node implements Endpoint {
  actor = new Actor();
  readonly rows = new Map<string, Cell>();
  /** For each connected client, the function that closes its connection. */
  readonly clients = new Map<Endpoint, () => void>();
  overloadedAt = -Infinity;
  /** The number of faults that hold back the hints for this node. */
  hintPauses = 0;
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
  sees(other: Node): boolean {
    const peer = this.peers.get(other);
    return !peer || peer.isReachable === this.surroundings.clock.now >= peer.noticedAt;
  }

  /** Has to be called after each change of a node or the network. */
  watch(other: Node): void {
    const { clock, random } = this.surroundings;
    const peer = this.peer(other);
    const isReachable = other.answers(this);
    if (isReachable === peer.isReachable) return;
    const isNoticed = this.sees(other) === isReachable;
    const [min, max] = isReachable ? RETURN_MS : CONVICTION_MS;
    peer.isReachable = isReachable;
    peer.noticedAt = isNoticed ? clock.now : clock.now + random.between(min, max);
    peer.hintsFrom = peer.noticedAt + random.between(0, HINTS_START_MS);
  }

  /** The kernel closes the connections of a process that ends. */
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

  /** Runs a task after those that came earlier. Cassandra drops the message of a request that has timed out. */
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

  store(key: string, cell: Cell): void {
    if (isNewer(cell, this.rows.get(key))) this.rows.set(key, cell);
  }

  addHint(target: Node, key: string, cell: Cell): void {
    this.peer(target).hints.push({ key, cell });
  }

  deliverHints(count: number): void {
    for (const [target, { hints, isReachable, hintsFrom }] of this.peers) {
      const isDue = hints.length > 0 && isReachable && this.surroundings.clock.now >= hintsFrom;
      if (!isDue || target.hintPauses > 0 || !this.answers(target)) continue;
      for (const { key, cell } of hints.splice(0, count)) target.store(key, cell);
    }
  }

  private peer(other: Node): Peer {
    let peer = this.peers.get(other);
    if (!peer) this.peers.set(other, (peer = { isReachable: true, noticedAt: 0, hintsFrom: 0, hints: [] }));
    return peer;
  }
}
