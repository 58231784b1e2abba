import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import { Counter } from 'prom-client';
import { Settings } from '../../../config/settings.js';
import { stackWithoutMessage } from '../../../logging/error-stack.js';
import { RequestContextService } from '../request-context.service.js';
import { CLOSED_SECONDS, type DeleteResult, type Row, rowId } from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { isMissingGrant } from './cassandra-errors.js';
import { CassandraService, type StatementContext } from './cassandra.service.js';
import type { StatementRequest } from './statements.js';
import { TimestampsService } from '../timestamps.service.js';

/** The timestamp of a final delete. It is later than every other one, and each attempt replaces it with a time hours ahead. */
export const FINAL = Infinity;

/** Share of the time limit in which all datacenters can acknowledge a delete. The rest is for the local one alone. */
const EACH_DATACENTER_SHARE = 0.8;
/** How long a delete waits for all datacenters while other deletes are pending. It is short, because one is probably silent. */
const SUSPECT_MS = 300;

/** The interval between rounds of attempts. It needs no backoff, because a round ends as soon as a whole group of deletes fails. */
const RETRY_MS = 1_000;
const FIRST_GROUP = 8;
const MAX_CONCURRENT = 64;
/**
 * Both limits together keep the heap that pending deletes use below 50 MB. MAX_KEY_CHARACTERS limits the total length of their
 * keys.
 */
const MAX_PENDING = 100_000;
const MAX_KEY_CHARACTERS = 8_000_000;
const REMINDER_MS = 60_000;
/** The last attempts at shutdown take at most this time, and this share of `shutdown_timeout_ms`. */
const MAX_SHUTDOWN_MS = 5_000;
const MAX_SHUTDOWN_SHARE = 0.25;

const SCOPES = ['locally', 'everywhere'] as const;
type Scope = (typeof SCOPES)[number];

interface PendingDeleteOptions extends StatementContext {
  /** Microseconds since the epoch, or FINAL. All attempts use it, so that none of them deletes a later write. */
  readonly timestamp: number;
}

interface PendingDelete {
  readonly row: Row;
  readonly timestamp: number;
  /** The time of the first failure, of `performance.now()`. */
  readonly since: number;
  readonly failures: Record<Scope, number>;
  /** The datacenter that has acknowledged the delete at LOCAL_QUORUM. */
  deletedIn?: string;
}

/**
 * Deletes sessions in every datacenter (ADR 0006). A delete that a datacenter does not acknowledge is pending: it is repeated until
 * it succeeds. Session keys are credentials, so they stay in memory.
 */
@Injectable()
export class PendingDeletesService implements OnApplicationShutdown {
  /** By row, the oldest first. */
  private readonly pending = new Map<string, PendingDelete>();
  private keyCharacters = 0;
  private readonly shutdownMs: number;
  private timer: NodeJS.Timeout | undefined;
  private readonly running = new Set<Scope>();
  private isStopped = false;
  private lastReason = '';
  private remindedAt = 0;
  private droppedLoggedAt = -Infinity;

  constructor(
    private readonly cassandra: CassandraService,
    private readonly timestamps: TimestampsService,
    private readonly contexts: RequestContextService,
    settings: Settings,
    @InjectMetric('kask_pending_deletes_total') private readonly events: Counter<'event'>,
    private readonly logger: PinoLogger,
  ) {
    this.shutdownMs = Math.min(MAX_SHUTDOWN_MS, settings.shutdown_timeout_ms * MAX_SHUTDOWN_SHARE);
    for (const event of ['added', 'done', 'dropped']) events.inc({ event }, 0);
  }

  get count(): number {
    return this.pending.size;
  }

  oldestSeconds(): number {
    const [oldest] = this.pending.values();
    return oldest ? (performance.now() - oldest.since) / 1000 : 0;
  }

  /** Rejects if the local datacenter does not acknowledge the delete either. The delete is repeated in that case too. */
  async delete(row: Row, { timestamp, deadline, trace }: PendingDeleteOptions): Promise<DeleteResult> {
    const start = performance.now();
    const maxMs = this.pending.size > 0 ? SUSPECT_MS : Infinity;
    const eachDeadline = start + Math.min((deadline - start) * EACH_DATACENTER_SHARE, maxMs);
    try {
      await this.cassandra.run(
        { statement: 'delete', ...this.stamp(row, timestamp) },
        { deadline: eachDeadline, trace },
      );
    } catch (error) {
      if (!isWorthRepeating(error)) throw error;
      await this.deleteLocally(this.add(row, timestamp, error), { deadline, trace });
      return 'pending';
    }
    this.acknowledge(row, timestamp);
    return 'ok';
  }

  /** Nest closes the connections to Cassandra after this, because this class depends on them. */
  async onApplicationShutdown(): Promise<void> {
    this.isStopped = true;
    clearInterval(this.timer);
    if (this.pending.size === 0) return;
    this.logger.warn({ msg: 'trying pending deletes a last time', pending: this.pending.size });
    const attempts = Promise.all(SCOPES.map((scope) => this.repeatAll(scope)));
    await Promise.race([attempts, sleep(this.shutdownMs, undefined, { ref: false })]);
    if (this.pending.size === 0) return;
    this.logger.error({
      msg: 'ending with deletes that not every datacenter has acknowledged',
      pending: this.pending.size,
      not_deleted_locally: this.notDeletedLocally().length,
      reason: this.lastReason,
    });
  }

  /**
   * Returns the row and timestamp for an attempt. A final delete gets a timestamp CLOSED_SECONDS after each attempt, not after
   * the first one, because a datacenter that is cut off accepts writes until the delete arrives.
   */
  private stamp(row: Row, timestamp: number): Pick<StatementRequest, 'row' | 'timestamp'> {
    return { row, timestamp: timestamp === FINAL ? this.timestamps.now() + CLOSED_SECONDS * 1e6 : timestamp };
  }

  private async deleteLocally(entry: PendingDelete, context: StatementContext): Promise<void> {
    const request = this.stamp(entry.row, entry.timestamp);
    const datacenter = this.datacenter;
    try {
      await this.cassandra.run({ statement: 'deleteLocally', ...request }, context);
      entry.deletedIn = datacenter;
    } catch (error) {
      // Cassandra refuses a delete without a quorum before it writes. At consistency level ONE it deletes at every replica that is up.
      if (isWorthRepeating(error) && error.kind === 'unavailable')
        await this.cassandra.run({ statement: 'deleteAtOne', ...request }, context);
      throw error;
    }
  }

  /** A later delete of the same row replaces the earlier one, and keeps its age. */
  private add({ table, key }: Row, timestamp: number, error: StorageError): PendingDelete {
    this.lastReason = error.message;
    // Copies only the table and the key, because an EncryptedRow would also keep its session key in memory.
    const row = { table, key };
    const previous = this.pending.get(rowId(row));
    if (previous && previous.timestamp > timestamp) return previous;
    const since = previous?.since ?? performance.now();
    const entry = { row, timestamp, since, failures: { locally: 0, everywhere: 0 } };
    this.pending.set(rowId(row), entry);
    if (previous) return entry;
    this.events.inc({ event: 'added' });
    this.keyCharacters += key.length;
    while (this.pending.size > MAX_PENDING || this.keyCharacters > MAX_KEY_CHARACTERS) this.dropOldest();
    if (this.pending.size > 1) return entry;
    this.remindedAt = performance.now();
    this.logger.warn({
      msg: 'a delete is pending until every datacenter acknowledges it',
      reason: this.lastReason,
    });
    // In a new context, so that later lines do not have the `request_id` of this request.
    if (!this.isStopped)
      this.timer = this.logger.runInContext(() => setInterval(() => this.startRound(), RETRY_MS).unref());
    return entry;
  }

  private dropOldest(): void {
    const [oldest] = this.pending.values();
    this.forget(oldest!.row);
    this.events.inc({ event: 'dropped' });
    const now = performance.now();
    if (now - this.droppedLoggedAt < REMINDER_MS) return;
    this.droppedLoggedAt = now;
    this.logger.error({
      msg: 'too many deletes are pending: the oldest are given up',
      most: this.pending.size,
    });
  }

  private acknowledge(row: Row, timestamp: number): void {
    const entry = this.pending.get(rowId(row));
    if (entry && entry.timestamp <= timestamp) this.remove(entry);
  }

  private remove({ row }: PendingDelete): void {
    this.forget(row);
    this.events.inc({ event: 'done' });
    if (this.pending.size > 0) return;
    clearInterval(this.timer);
    this.logger.info({ msg: 'no delete is pending any more' });
  }

  private forget(row: Row): void {
    this.pending.delete(rowId(row));
    this.keyCharacters -= row.key.length;
  }

  /** The two scopes do not wait for each other, so that a silent datacenter does not delay a logout in the local one. */
  private startRound(): void {
    this.remind();
    for (const scope of SCOPES) {
      if (this.running.has(scope)) continue;
      this.running.add(scope);
      void this.repeatAll(scope).finally(() => this.running.delete(scope));
    }
  }

  /**
   * Stops when a whole group fails, except at shutdown. Deletes with few failures come first: keys have different replicas, and
   * some may stay down.
   */
  private async repeatAll(scope: Scope): Promise<void> {
    const entries = scope === 'locally' ? this.notDeletedLocally() : [...this.pending.values()];
    entries.sort((a, b) => a.failures[scope] - b.failures[scope]);
    for (
      let size = this.isStopped ? MAX_CONCURRENT : FIRST_GROUP;
      entries.length > 0;
      size = MAX_CONCURRENT
    ) {
      const results = await Promise.all(entries.splice(0, size).map((entry) => this.repeat(entry, scope)));
      if (!this.isStopped && !results.includes(true)) return;
    }
  }

  private async repeat(entry: PendingDelete, scope: Scope): Promise<boolean> {
    const { row, timestamp } = entry;
    const context = this.contexts.create();
    try {
      if (scope === 'locally') await this.deleteLocally(entry, context);
      else await this.cassandra.run({ statement: 'delete', ...this.stamp(row, timestamp) }, context);
    } catch (error) {
      entry.failures[scope]++;
      this.lastReason = error instanceof StorageError ? error.message : stackWithoutMessage(error);
      return false;
    }
    if (scope === 'everywhere') this.acknowledge(row, timestamp);
    return true;
  }

  /** After a change of the datacenter in use, the new one may still have the sessions that were deleted in the previous one. */
  private notDeletedLocally(): PendingDelete[] {
    return [...this.pending.values()].filter(({ deletedIn }) => deletedIn !== this.datacenter);
  }

  private get datacenter(): string {
    return this.cassandra.failover.remote ?? 'local';
  }

  private remind(): void {
    const now = performance.now();
    if (now - this.remindedAt < REMINDER_MS) return;
    this.remindedAt = now;
    this.logger.warn({
      msg: 'deletes are pending until every datacenter acknowledges them',
      pending: this.pending.size,
      oldest_seconds: Math.round(this.oldestSeconds()),
      reason: this.lastReason,
    });
  }
}

function isWorthRepeating(error: unknown): error is StorageError {
  return (
    error instanceof StorageError &&
    (error.kind === 'unavailable' || error.kind === 'timeout') &&
    !isMissingGrant(error.cause)
  );
}
