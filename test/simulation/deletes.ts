import { CLOSED_SECONDS } from '../../src/modules/storage/session.store.js';
import { type Clock, EPOCH_MS } from './model/clock.js';
import { type Cluster, QUORUM } from './model/cluster.js';
import type { Cell, Node } from './model/node.js';
import type { Pod } from './site.js';
import { CLOCK_RESOLUTION_MS, type Logout } from './users.js';

/**
 * The age below which a delete is not judged at the end of a run, because its request may still be running.
 * It is shorter than the shortest aftermath, so all deletes from the time of the faults are judged.
 */
const IN_FLIGHT_MS = 15_000;
/**
 * How far ahead the tombstone of a final delete has to be, so that the tombstone of a plain delete does not
 * count for it. No run lasts that long.
 */
const CLOSED_MS = (CLOSED_SECONDS * 1_000) / 2;

export interface DeleteResults {
  /** The deletes that processes have received, and the statements that coordinators have got for them. */
  readonly received: number;
  readonly statements: number;
  /** The deletes that a datacenter lacks, although they got 202, or their process has nothing pending. */
  readonly dropped: number;
  /**
   * The time until a delete has applied in the datacenter of its process, or Infinity if it never has: for
   * those that were received before the last fault ended, and for the later ones.
   */
  readonly localMs: Percentiles;
  readonly laterLocalMs: Percentiles;
  /** How long after the last fault the earlier deletes still caused statements. */
  readonly backlogMs: number;
}

export interface Percentiles {
  readonly p50: number;
  readonly p99: number;
}

interface Delete {
  readonly pod: Pod;
  readonly receivedAt: number;
  readonly closesKey: boolean;
  /** The replicas that have got a tombstone which is new enough for this delete. */
  readonly replicas: Node[];
  isConfirmed: boolean;
  localMs: number;
  lastStatementAt: number;
}

/**
 * Follows each delete from the process that receives it to the nodes. MediaWiki ignores the response, so only
 * the nodes show whether a logout has worked. A delete has applied in a datacenter once a quorum of the
 * replicas has got its tombstone, from a statement, a hint or a read repair.
 */
export class Deletes {
  private readonly byKey = new Map<string, Delete[]>();
  private statements = 0;

  constructor(
    private readonly clock: Clock,
    private readonly cluster: Cluster,
  ) {
    cluster.onDelete = (key) => this.recordStatement(key);
    for (const node of cluster.nodes) node.onTombstone = (key, cell) => this.recordTombstone(node, key, cell);
  }

  /** Returns the function that records the confirmation of the delete. */
  receive({ key, isFinal }: Logout, pod: Pod): () => void {
    const earlier = this.byKey.get(key) ?? [];
    const closesKey = isFinal && pod.service!.closesKeys;
    // A replica that has the tombstone of an earlier final delete needs no further one.
    const replicas = [...(earlier.find((each) => each.closesKey)?.replicas ?? [])];
    const entry = {
      pod,
      receivedAt: this.clock.now,
      closesKey,
      replicas,
      isConfirmed: false,
      localMs: Infinity,
      lastStatementAt: 0,
    };
    if (hasApplied(entry, pod.datacenter)) entry.localMs = 0;
    this.byKey.set(key, [...earlier, entry]);
    return () => (entry.isConfirmed = true);
  }

  /** `healedAt` is the virtual time at which the last fault has ended. */
  summarize(healedAt: number): DeleteResults {
    const all = [...this.byKey.values()].flat();
    const judged = all.filter(({ receivedAt }) => receivedAt < this.clock.now - IN_FLIGHT_MS);
    const earlier = judged.filter(({ receivedAt }) => receivedAt < healedAt);
    return {
      received: all.length,
      statements: this.statements,
      dropped: judged.filter((entry) => this.isDropped(entry)).length,
      localMs: findPercentiles(earlier),
      laterLocalMs: findPercentiles(judged.filter(({ receivedAt }) => receivedAt >= healedAt)),
      backlogMs: earlier.reduce((most, { lastStatementAt }) => Math.max(most, lastStatementAt - healedAt), 0),
    };
  }

  private recordStatement(key: string): void {
    const latest = this.byKey.get(key)?.at(-1);
    if (!latest) return;
    this.statements++;
    latest.lastStatementAt = this.clock.now;
  }

  private recordTombstone(node: Node, key: string, { timestamp }: Cell): void {
    const coversUntil = timestamp / 1_000 - EPOCH_MS + CLOCK_RESOLUTION_MS;
    for (const entry of this.byKey.get(key) ?? []) {
      const neededUntil = entry.receivedAt + (entry.closesKey ? CLOSED_MS : 0);
      if (neededUntil > coversUntil || entry.replicas.includes(node)) continue;
      entry.replicas.push(node);
      if (entry.localMs === Infinity && hasApplied(entry, entry.pod.datacenter))
        entry.localMs = this.clock.now - entry.receivedAt;
    }
  }

  /** A process that has not returned to normal may still hold the delete. It breaks another rule. */
  private isDropped(entry: Delete): boolean {
    const isEverywhere = this.cluster.nodes.every(({ datacenter }) => hasApplied(entry, datacenter));
    const { actor, service } = entry.pod;
    return !isEverywhere && (actor.isAlive ? !service?.abnormality() : entry.isConfirmed);
  }
}

function hasApplied({ replicas }: Delete, datacenter: string): boolean {
  return replicas.filter((node) => node.datacenter === datacenter).length >= QUORUM;
}

function findPercentiles(deletes: readonly Delete[]): Percentiles {
  const sorted = Float64Array.from(deletes, ({ localMs }) => localMs).sort();
  const at = (share: number) => sorted[Math.floor(share * sorted.length)] ?? 0;
  return { p50: at(0.5), p99: at(0.99) };
}
