import { MAX_PENDING_DELETES } from '../../../config/capacity.js';
import { type Row, rowId } from '../session.store.js';
import type { RepeatScope } from '../load-shedding/load-shedding.service.js';

/**
 * Stands for the timestamp of a final delete, which a client can ask for at a logout. Such a delete closes
 * its key: each attempt gets a timestamp that is hours ahead, so it also cancels later writes (ADR 0023).
 */
export const FINAL = 'final';
/** Microseconds since the epoch, or FINAL. */
export type DeleteTimestamp = number | typeof FINAL;

export interface PendingDelete {
  readonly row: Row;
  readonly timestamp: DeleteTimestamp;
  /** When the first delete of this row became pending, as a time of `performance.now()`. */
  readonly since: number;
  /** The number of failed repeats, which decides the order within a round. */
  readonly failures: Record<RepeatScope, number>;
  /** Whether the delete got no slot during its request, and its first attempt has not ended yet. */
  isDeferred: boolean;
  /**
   * The datacenter that was in use when the last successful delete at LOCAL_QUORUM began: `local`, or the
   * name of a remote one.
   */
  deletedIn?: string;
}

/** The values of the label `event` of `kask_pending_deletes_total`. */
export const PENDING_DELETE_EVENTS = ['added', 'done', 'dropped'] as const;
export type PendingDeleteEvent = (typeof PENDING_DELETE_EVENTS)[number];

/**
 * The pending deletes of a process, the oldest first. A row has at most one: that with the latest timestamp.
 * Above MAX_PENDING_DELETES, the oldest are dropped.
 */
export class PendingDeleteList {
  /** By `rowId`. */
  private readonly entries = new Map<string, PendingDelete>();
  private keyCharacters = 0;

  /** @param onEvent is called after a row has been added or removed */
  constructor(private readonly onEvent: (event: PendingDeleteEvent) => void) {}

  get size(): number {
    return this.entries.size;
  }

  get oldest(): PendingDelete | undefined {
    return this.entries.values().next().value;
  }

  filter(matches: (entry: PendingDelete) => boolean): PendingDelete[] {
    return [...this.entries.values()].filter(matches);
  }

  has(row: Row): boolean {
    return this.entries.has(rowId(row));
  }

  /**
   * Returns the entry of the row. If it has one already, the later timestamp and the earlier age are kept.
   */
  add({ table, key }: Row, timestamp: DeleteTimestamp, { isDeferred = false } = {}): PendingDelete {
    // Copies only the table and the key, because an EncryptedRow would also keep its session key in memory.
    const row = { table, key };
    const previous = this.entries.get(rowId(row));
    if (previous && !covers(timestamp, previous.timestamp)) return previous;
    const since = previous?.since ?? performance.now();
    const entry = { row, timestamp, since, isDeferred, failures: { locally: 0, everywhere: 0 } };
    this.entries.set(rowId(row), entry);
    if (previous) return entry;
    this.keyCharacters += key.length;
    this.onEvent('added');
    while (this.size > MAX_PENDING_DELETES.count || this.keyCharacters > MAX_PENDING_DELETES.keyCharacters)
      this.remove(this.oldest!.row, 'dropped');
    return entry;
  }

  /** Records a success at EACH_QUORUM. A pending delete of the row with a later timestamp stays pending. */
  acknowledge(row: Row, timestamp: DeleteTimestamp): void {
    const entry = this.entries.get(rowId(row));
    if (entry && covers(timestamp, entry.timestamp)) this.remove(row, 'done');
  }

  private remove(row: Row, event: PendingDeleteEvent): void {
    this.entries.delete(rowId(row));
    this.keyCharacters -= row.key.length;
    this.onEvent(event);
  }
}

/** Returns whether a delete removes every write that the other delete removes. */
function covers(timestamp: DeleteTimestamp, other: DeleteTimestamp): boolean {
  return timestamp === FINAL || (other !== FINAL && timestamp >= other);
}
