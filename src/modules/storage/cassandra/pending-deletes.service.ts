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

/**
 * The placeholder for the timestamp of a final delete, which a client can ask for at a logout. Such a delete
 * closes its key: its timestamp is hours ahead, so it also cancels later writes (ADR 0023). The placeholder
 * is infinite, so that no plain delete replaces a pending final one. `stamp` converts it to a real time.
 */
export const FINAL = Infinity;

/**
 * The share of a request's remaining time for the attempt at EACH_QUORUM. The rest is reserved for the local
 * delete that follows a failure.
 */
const EACH_DATACENTER_SHARE = 0.8;
/**
 * The time limit of a request's attempt at EACH_QUORUM while other deletes are pending. It is short, because
 * a datacenter is then probably unreachable. It does not apply at other times, because busy nodes would miss
 * it, and the repeats would overload them.
 */
const TIMEOUT_WHILE_PENDING_MS = 300;

/**
 * The interval between rounds of repeats. It needs no backoff, because a round ends as soon as a whole group
 * of deletes fails.
 */
const ROUND_INTERVAL_MS = 1_000;
/** How many deletes a round sends first. The group is small, because it fails in every round of an outage. */
const FIRST_GROUP_SIZE = 8;
/** How many deletes each later group sends at once. It is larger, to finish soon after an outage. */
const GROUP_SIZE = 64;
/**
 * The maximum number of pending deletes. Together with `MAX_KEY_CHARACTERS`, it keeps their heap below 50 MB.
 */
const MAX_PENDING = 100_000;
/** The maximum total length of the keys of pending deletes. Long keys reach it before `MAX_PENDING`. */
const MAX_KEY_CHARACTERS = 8_000_000;
/** The minimum interval between repeated log lines about pending deletes, and about dropped ones. */
const LOG_INTERVAL_MS = 60_000;
/** The longest time for which the last round delays a shutdown. */
const MAX_SHUTDOWN_MS = 5_000;
/** The largest share of `shutdown_timeout_ms` for the last round. The shorter of the two limits applies. */
const MAX_SHUTDOWN_SHARE = 0.25;

/**
 * The two kinds of repeat: `locally` is at LOCAL_QUORUM in the datacenter in use, which is a remote one
 * during a fallback. `everywhere` is at EACH_QUORUM.
 */
const SCOPES = ['locally', 'everywhere'] as const;
type Scope = (typeof SCOPES)[number];

interface PendingDeleteOptions extends StatementContext {
  /**
   * Microseconds since the epoch, or FINAL. All attempts use it, so that none of them deletes a later write.
   */
  readonly timestamp: number;
}

interface PendingDelete {
  readonly row: Row;
  readonly timestamp: number;
  /** When the first delete of this row failed, as a time of `performance.now()`. */
  readonly since: number;
  /** The number of failed repeats, which decides the order within a round. */
  readonly failures: Record<Scope, number>;
  /**
   * The datacenter that was in use when the last successful delete at LOCAL_QUORUM began: `local`, or the
   * name of a remote one.
   */
  deletedIn?: string;
}

/**
 * Deletes sessions in every datacenter, and repeats the deletes that fail. While one datacenter is
 * unreachable, Cassandra refuses a delete at EACH_QUORUM (a quorum of the replicas in each datacenter), so
 * the session would stay valid everywhere after a logout. A local delete alone is not enough: Cassandra keeps
 * writes for unreachable nodes (hints) only for the first three hours of an outage, and does not report their
 * delivery.
 *
 * A delete takes these steps:
 * 1. It runs at EACH_QUORUM. If that succeeds, it is done.
 * 2. If Cassandra is unavailable or times out, the delete becomes pending. The same request runs it at
 *    LOCAL_QUORUM, so that the logout takes effect in the datacenter in use. If that is unavailable too, it
 *    runs at ONE, but the request fails.
 * 3. Each second, a round repeats the pending deletes at EACH_QUORUM. A separate round repeats step 2 for
 *    those that the datacenter in use has not acknowledged.
 *
 * These rules always hold:
 * - Only a success at EACH_QUORUM completes a pending delete.
 * - A row has at most one pending delete: that with the latest timestamp.
 * - Cassandra deletes only the writes up to a delete's timestamp. Repeats keep the timestamp, so they never
 *   remove a later session. Only a final delete (`FINAL`), which is meant to do so, gets a new one each time.
 * - Pending deletes are kept only in the memory of this process, because session keys are credentials. They
 *   are lost in a crash, or if the last round at shutdown fails. Above the memory limits, the oldest are
 *   dropped.
 *
 * Source: ADR 0006.
 */
@Injectable()
export class PendingDeletesService implements OnApplicationShutdown {
  /** The pending deletes by `rowId`, the oldest first. */
  private readonly pending = new Map<string, PendingDelete>();
  private keyCharacters = 0;
  private readonly shutdownMs: number;
  private timer: NodeJS.Timeout | undefined;
  /** The scopes whose round has not ended yet. */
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

  /** Returns the age of the oldest pending delete, or 0 if there is none. */
  oldestSeconds(): number {
    const [oldest] = this.pending.values();
    return oldest ? (performance.now() - oldest.since) / 1000 : 0;
  }

  /**
   * Resolves with `ok` if every datacenter has acknowledged the delete, and with `pending` if only the
   * datacenter in use has. Rejects if that datacenter fails too; the delete is still repeated then. If the
   * first attempt has an error that repeats cannot cure, such as a missing permission, rejects without making
   * the delete pending.
   */
  async delete(row: Row, { timestamp, deadline, trace }: PendingDeleteOptions): Promise<DeleteResult> {
    const start = performance.now();
    const maxMs = this.pending.size > 0 ? TIMEOUT_WHILE_PENDING_MS : Infinity;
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

  /**
   * Runs a last round, and logs how many deletes remain. Cassandra is still connected, because Nest stops the
   * dependencies of this class later.
   */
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
   * Returns the row and timestamp for an attempt. A final delete gets a timestamp CLOSED_SECONDS after each
   * attempt, not after the first one, because a datacenter that is cut off accepts writes until the delete
   * arrives.
   */
  private stamp(row: Row, timestamp: number): Pick<StatementRequest, 'row' | 'timestamp'> {
    return { row, timestamp: timestamp === FINAL ? this.timestamps.now() + CLOSED_SECONDS * 1e6 : timestamp };
  }

  /** Deletes the row in the datacenter in use. Rejects unless a quorum acknowledges, even if ONE succeeds. */
  private async deleteLocally(entry: PendingDelete, context: StatementContext): Promise<void> {
    const request = this.stamp(entry.row, entry.timestamp);
    const datacenter = this.datacenter;
    try {
      await this.cassandra.run({ statement: 'deleteLocally', ...request }, context);
      entry.deletedIn = datacenter;
    } catch (error) {
      // Cassandra refuses a delete without a quorum before it writes. At consistency level ONE it deletes at
      // every replica that is up.
      if (isWorthRepeating(error) && error.kind === 'unavailable')
        await this.cassandra.run({ statement: 'deleteAtOne', ...request }, context);
      throw error;
    }
  }

  /**
   * Makes a delete pending, starts the rounds if it is the first, and returns the row's entry. If the row
   * already has an entry, the later timestamp and the earlier age are kept.
   */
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
    if (this.pending.size === 1) this.startRounds();
    return entry;
  }

  private startRounds(): void {
    this.remindedAt = performance.now();
    this.logger.warn({
      msg: 'a delete is pending until every datacenter acknowledges it',
      reason: this.lastReason,
    });
    // The timer gets a new log context, so that its lines do not have the `request_id` of this request.
    if (!this.isStopped)
      this.timer = this.logger.runInContext(() =>
        setInterval(() => this.startRound(), ROUND_INTERVAL_MS).unref(),
      );
  }

  private dropOldest(): void {
    const [oldest] = this.pending.values();
    this.forget(oldest!.row);
    this.events.inc({ event: 'dropped' });
    const now = performance.now();
    if (now - this.droppedLoggedAt < LOG_INTERVAL_MS) return;
    this.droppedLoggedAt = now;
    this.logger.error({
      msg: 'too many deletes are pending: the oldest are given up',
      most: this.pending.size,
    });
  }

  /** Records a success at EACH_QUORUM. A pending delete of the row with a later timestamp stays pending. */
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

  /**
   * Starts a round for each scope whose previous round has ended. The scopes do not wait for each other, so
   * that an unreachable datacenter does not delay a logout in the local one.
   */
  private startRound(): void {
    this.logReminder();
    for (const scope of SCOPES) {
      if (this.running.has(scope)) continue;
      this.running.add(scope);
      void this.repeatAll(scope).finally(() => this.running.delete(scope));
    }
  }

  /**
   * Runs one round: repeats the deletes of a scope, one group after the other. Stops when a whole group
   * fails, because the outage probably continues, except at shutdown. Deletes with the fewest failures come
   * first, so that rows whose replicas stay down do not block the others.
   */
  private async repeatAll(scope: Scope): Promise<void> {
    const entries = scope === 'locally' ? this.notDeletedLocally() : [...this.pending.values()];
    entries.sort((a, b) => a.failures[scope] - b.failures[scope]);
    for (let size = this.isStopped ? GROUP_SIZE : FIRST_GROUP_SIZE; entries.length > 0; size = GROUP_SIZE) {
      const results = await Promise.all(entries.splice(0, size).map((entry) => this.repeat(entry, scope)));
      if (!this.isStopped && !results.includes(true)) return;
    }
  }

  /** Returns whether the attempt has succeeded. Never rejects. */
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

  /**
   * Returns the pending deletes that the datacenter in use has not acknowledged. After a change of
   * datacenter, they include those of the previous one, because the new one may still have these sessions.
   */
  private notDeletedLocally(): PendingDelete[] {
    return [...this.pending.values()].filter(({ deletedIn }) => deletedIn !== this.datacenter);
  }

  private get datacenter(): string {
    return this.cassandra.failover.remote ?? 'local';
  }

  private logReminder(): void {
    const now = performance.now();
    if (now - this.remindedAt < LOG_INTERVAL_MS) return;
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
