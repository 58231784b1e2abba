import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import {
  type DeleteOptions,
  MISS,
  OK,
  PENDING,
  type ReadOptions,
  type RenewOptions,
  type ReplaceOptions,
  type Row,
  type Session,
  SessionStore,
  type SetOptions,
  UNMET,
  type WriteResult,
} from '../session-store.js';
import { StorageError } from '../storage-error.js';
import { CassandraProbe } from './cassandra-probe.js';
import { CassandraService, type Limits } from './cassandra.service.js';
import { ConditionalWrites } from './conditional-writes.js';
import { PendingDeletes } from './pending-deletes.js';
import { Timestamps } from './timestamps.js';

/**
 * How far each operation advances the write time that it has read, in microseconds (ADR 0023). Whatever the clocks say, a
 * replacement wins over 49 renewals that it has not seen, and a delete wins over 1,000 replacements.
 */
const STEP_MICROS = { renew: 1, replace: 50, delete: 50_000 };
/** Later than every import and earlier than every write of a client: the year 2001, in microseconds. */
const AFTER_IMPORTS = 1e15;
/** Shares of the time limit of a delete by which the write time has to be read: in all datacenters, or else in the local one. */
const READ_SHARE = { everywhere: 0.4, locally: 0.7 };
/** Shorter limit for all datacenters while deletes are pending, because one of them is probably silent. */
const SUSPECT_READ_MS = 300;
/** Share of the remaining time that a delete may wait for the clock. */
const WAIT_SHARE = 0.5;
/** The deletes of several rows start one after the other, or after this time if one is slow. */
const DELETE_INTERVAL_MS = 100;

/** The write time of a row, as far as it could be read. */
interface WriteTime {
  /** In microseconds since the epoch; 0 if the session is absent, or if nothing was read. */
  readonly writtenAt: number;
  /** Why the other datacenters were not read. */
  readonly remoteError?: StorageError;
  /** Why the local datacenter was not read. */
  readonly localError?: StorageError;
}

/**
 * Stores each session in a row of a table `key text PRIMARY KEY, value blob`. `statements.ts` has the CQL and the consistency
 * levels: reads and writes wait for a quorum of the local datacenter, deletes for one of every datacenter.
 *
 * Cassandra keeps the write with the latest timestamp, in whatever order writes arrive. This class sets
 * the timestamps: a new one for each `set`, and one that depends on the stored value for `replace`, `renew` and `delete`.
 */
@Injectable()
export class CassandraSessionStore extends SessionStore {
  constructor(
    private readonly cassandra: CassandraService,
    private readonly pendingDeletes: PendingDeletes,
    private readonly timestamps: Timestamps,
    private readonly conditionalWrites: ConditionalWrites,
    private readonly cassandraProbe: CassandraProbe,
  ) {
    super();
  }

  get(row: Row, options?: ReadOptions): Promise<Session | undefined> {
    return this.cassandra.run({ statement: 'get', row }, options) as Promise<Session | undefined>;
  }

  async set(row: Row, value: Buffer, options: SetOptions): Promise<WriteResult> {
    const { ttlSeconds, condition, alsoDelete = [], trace } = options;
    if (condition) return this.conditionalWrites.set(row, value, { ttlSeconds, condition, trace });
    const timestamp = this.timestamps.next();
    await this.cassandra.run({ statement: 'set', row, values: [value, ttlSeconds], timestamp }, { trace });
    for (const other of alsoDelete) {
      // Most of these rows are absent, and a read costs less than a delete in every datacenter. A pending delete is enough: the
      // other datacenters may not have the new value yet either.
      if (await this.get(other, { trace }))
        await this.pendingDeletes.delete(other, { timestamp, deadline: this.newDeadline(), trace });
    }
    return OK;
  }

  /** Writes just after the stored value, not at the present time, so that every delete of that value is later. */
  async replace(row: Row, value: Buffer, options: ReplaceOptions): Promise<WriteResult> {
    const { ttlSeconds, target = row, isSession, trace } = options;
    const limits = { deadline: this.newDeadline(), trace };
    const found = await this.cassandra.run({ statement: 'getWritten', row }, limits);
    if (!found?.value) return MISS;
    if (isSession?.(found.value) === false) return UNMET;
    const timestamp = Math.max(found.writtenAt ?? 0, AFTER_IMPORTS) + STEP_MICROS.replace;
    this.timestamps.next(timestamp); // The next write has to win, even if the clock was set back.
    await this.cassandra.run(
      { statement: 'set', row: target, values: [value, ttlSeconds], timestamp },
      limits,
    );
    return OK;
  }

  /**
   * Writes the value again, with a timestamp one microsecond after its own. Every later write or delete has a later timestamp and
   * wins, even if it reaches a replica before the renewal (ADR 0013).
   */
  async renew(row: Row, options: RenewOptions): Promise<WriteResult> {
    const { ttlSeconds, condition, rewrite, trace } = options;
    if (condition) return this.conditionalWrites.renew(row, { ttlSeconds, condition, trace });
    const limits = { deadline: this.newDeadline(), trace };
    const found = await this.cassandra.run({ statement: 'getWritten', row }, limits);
    if (!found?.value) return MISS;
    const { value, writtenAt = 0 } = found;
    const timestamp = writtenAt + STEP_MICROS.renew;
    this.timestamps.next(timestamp); // The next write has to win, even if the clock was set back.
    const target = rewrite?.(value) ?? { row, value };
    const values = [target.value, ttlSeconds] as const;
    await this.cassandra.run({ statement: 'set', row: target.row, values, timestamp }, limits);
    // A concurrent write to the old row is newer, but readers would prefer the new row.
    if (target.row !== row && (await this.readWriteTime(row, limits)) > timestamp)
      await this.pendingDeletes.delete(target.row, { ...limits, timestamp });
    return { outcome: 'ok', session: { value, ttlSeconds } };
  }

  /**
   * Confirms the delete only for the datacenters whose write time it has read: a clock that is ahead may have written the
   * session. It deletes in any case, because most clocks are right.
   */
  async delete(row: Row, options: DeleteOptions = {}): Promise<WriteResult> {
    const { condition, alsoDelete = [], trace } = options;
    if (condition) return this.conditionalWrites.delete(row, { condition, trace });
    const limits = { deadline: this.newDeadline(), trace };
    const rows = [...alsoDelete, row];
    const writeTimes = await Promise.all(rows.map((each) => this.findWriteTime(each, limits)));
    const timestamp = await this.timestampAfter(writeTimes, limits);
    const deletes: Promise<WriteResult>[] = [];
    for (const [i, each] of rows.entries()) {
      if (i > 0) await Promise.race([Promise.allSettled(deletes), sleep(DELETE_INTERVAL_MS)]);
      const { remoteError, localError } = writeTimes[i]!;
      deletes.push(
        this.pendingDeletes.delete(each, { ...limits, timestamp, readError: localError ?? remoteError }),
      );
    }
    const results = await Promise.all(deletes);
    for (const { localError } of writeTimes) if (localError) throw localError;
    return results.includes(PENDING) ? PENDING : OK;
  }

  /** Uses a timestamp in 1970, by taking milliseconds for microseconds, so that it is older than every write of a client. */
  async import(row: Row, { value, ttlSeconds }: Session): Promise<void> {
    await this.cassandra.run({
      statement: 'set',
      row,
      values: [value, ttlSeconds],
      timestamp: Date.now(),
    });
  }

  probe(): Promise<void> {
    return this.cassandraProbe.run();
  }

  /** Cassandra does not retry a read at EACH_QUORUM on another replica, so it is used only if there are other datacenters. */
  private async findWriteTime(row: Row, { deadline, trace }: Limits): Promise<WriteTime> {
    const start = performance.now();
    const read = (statement: 'getWriteTime' | 'getWriteTimeEverywhere', timeoutMs: number) =>
      this.cassandra.run({ statement, row }, { deadline: start + timeoutMs, trace }).then(
        (found) => found?.writtenAt ?? 0,
        (error: unknown) => {
          if (error instanceof StorageError) return error;
          throw error;
        },
      );
    const maxMs = this.pendingDeletes.count > 0 ? SUSPECT_READ_MS : Infinity;
    const everywhere = this.cassandra.isOnlyDatacenter
      ? undefined
      : await read('getWriteTimeEverywhere', Math.min((deadline - start) * READ_SHARE.everywhere, maxMs));
    if (typeof everywhere === 'number') return { writtenAt: everywhere };
    const locally = await read('getWriteTime', (deadline - start) * READ_SHARE.locally);
    return typeof locally === 'number'
      ? { writtenAt: locally, remoteError: everywhere }
      : { writtenAt: 0, localError: locally };
  }

  /**
   * Returns a timestamp after the last writes, which may come from a process whose clock is ahead. Waits until the own clock has
   * reached it: a delete with a timestamp in the future would also delete the next session.
   */
  private async timestampAfter(writeTimes: readonly WriteTime[], { deadline }: Limits): Promise<number> {
    const earliest = Math.max(...writeTimes.map(({ writtenAt }) => writtenAt)) + STEP_MICROS.delete;
    const aheadMs = Math.ceil((earliest - this.timestamps.now()) / 1000);
    // The step alone puts the timestamp in the future even with correct clocks, however short the time limit is.
    const maxWaitMs = Math.max((deadline - performance.now()) * WAIT_SHARE, STEP_MICROS.delete / 1000 + 1);
    if (aheadMs <= 0 || aheadMs > maxWaitMs) return this.timestamps.next(earliest);
    await sleep(aheadMs);
    return this.timestamps.next(earliest, aheadMs);
  }

  /** In microseconds since the epoch; 0 for an absent session. */
  private async readWriteTime(row: Row, limits: Limits): Promise<number> {
    return (await this.cassandra.run({ statement: 'getWriteTime', row }, limits))?.writtenAt ?? 0;
  }

  private newDeadline(): number {
    return performance.now() + this.cassandra.timeoutMs;
  }
}
