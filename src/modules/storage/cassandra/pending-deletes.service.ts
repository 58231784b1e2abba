import { setTimeout as sleep } from 'node:timers/promises';
import { Inject, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import { Counter } from 'prom-client';
import { Settings } from '../../../config/settings.js';
import { stackWithoutMessage } from '../../../logging/error-stack.js';
import { type RequestContext, RequestContextService } from '../request-context.service.js';
import { CLOSED_SECONDS, type DeleteResult, type Row } from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { LoadSheddingService, type RepeatScope } from '../load-shedding/load-shedding.service.js';
import { isMissingGrant } from './cassandra-errors.js';
import { CassandraService, type StatementContext, type StatementRunner } from './cassandra.service.js';
import { FailoverService } from './failover.service.js';
import {
  type DeleteTimestamp,
  FINAL,
  PENDING_DELETE_EVENTS,
  type PendingDelete,
  type PendingDeleteEvent,
  PendingDeleteList,
} from './pending-delete-list.js';
import type { StatementRequest } from './statements.js';
import { TimestampsService } from '../timestamps.service.js';

/**
 * The share of a request's remaining time for the attempt at EACH_QUORUM. The rest is reserved for the local
 * delete that follows a failure.
 */
const EACH_DATACENTER_SHARE = 0.8;
/**
 * The time limit of a request's attempt at EACH_QUORUM after the previous attempt has failed. It is short,
 * because a datacenter is then probably unreachable. Except in a fallback, a multiple of the local latency is
 * added: busy local nodes would otherwise miss every limit, and each miss costs them more statements.
 */
const TIMEOUT_AFTER_FAILURE = { ms: 300, localLatencies: 2 };
/**
 * How many deletes may be in progress during a fallback before further ones need a slot. Each delete then
 * crosses the link up to three times, which the concurrency limit would mistake for an overload. The number
 * suffices for 25 logouts a second over a very slow link.
 */
const UNLIMITED_IN_FALLBACK = 64;

/**
 * The interval between rounds of repeats. It needs no backoff, because a round ends as soon as a whole group
 * of deletes fails.
 */
const ROUND_INTERVAL_MS = 1_000;
/** How many deletes a round sends first. The group is small, because it fails in every round of an outage. */
const FIRST_GROUP_SIZE = 8;
/**
 * How many deletes each later group has, and so the most that run at once if the limit has room. It is
 * larger, to finish soon after an outage.
 */
const GROUP_SIZE = 64;
/** The minimum interval between repeated log lines about pending deletes, and about dropped ones. */
const LOG_INTERVAL_MS = 60_000;
/** The longest time for which the last round delays a shutdown. */
const MAX_SHUTDOWN_MS = 5_000;
/** The largest share of `shutdown_timeout_ms` for the last round. The shorter of the two limits applies. */
const MAX_SHUTDOWN_SHARE = 0.25;

/**
 * The two kinds of repeat. `locally` has to reach the datacenter in use, which is a remote one during a
 * fallback. `everywhere` has to reach all datacenters. `attemptRepeat` chooses the statements.
 */
const SCOPES = ['locally', 'everywhere'] as const;

/** Everything that pending deletes ask of the failover. */
export type FailoverForDeletes = Pick<
  FailoverService,
  'fallbackDatacenter' | 'lastLatencyMs' | 'wereNodesQuickSince'
>;

interface PendingDeleteOptions extends StatementContext {
  /** All attempts use this timestamp, so that none of them deletes a later write. */
  readonly timestamp: DeleteTimestamp;
}

/** The delete that a client has asked for. A session has several rows during a move. */
interface RequestedDelete extends Pick<PendingDeleteOptions, 'timestamp'> {
  readonly rows: readonly Row[];
}

/**
 * Deletes sessions in every datacenter, and repeats the deletes that fail. While one datacenter is
 * unreachable, Cassandra refuses a delete at EACH_QUORUM (a quorum of the replicas in each datacenter), so
 * the session would stay valid everywhere after a logout. A local delete alone is not enough: Cassandra keeps
 * writes for unreachable nodes (hints) only for the first three hours of an outage, and does not report their
 * delivery.
 *
 * A delete takes these steps:
 * 1. It waits for a slot of the concurrency limit, and runs at EACH_QUORUM. If that succeeds, it is done. If
 *    it gets no slot, the request fails, and the delete is deferred: it becomes pending without an attempt.
 * 2. If Cassandra is unavailable or times out, the delete becomes pending. The same request runs it at
 *    LOCAL_QUORUM, so that the logout takes effect in the datacenter in use. If that is unavailable too, it
 *    runs at ONE, but the request fails.
 * 3. Each second, a round repeats the pending deletes at EACH_QUORUM. A separate round repeats step 2 for
 *    those that the datacenter in use has not acknowledged, and makes the first attempt for deferred ones.
 *
 * These rules always hold:
 * - Only a success at EACH_QUORUM completes a pending delete.
 * - Repeats wait for a slot too, except at shutdown, so a backlog cannot overload the nodes.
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
  private readonly pending = new PendingDeleteList((event) => this.onEvent(event));
  /** The deletes whose request has not ended. A shutdown does not wait for those whose client has gone. */
  private readonly inProgress = new Set<RequestedDelete>();
  /** Whether the attempt at EACH_QUORUM that has ended last has failed. */
  private hasEachQuorumFailed = false;
  private readonly shutdownMs: number;
  private timer: NodeJS.Timeout | undefined;
  /** The scopes whose round has not ended yet. */
  private readonly running = new Set<RepeatScope>();
  private isStopped = false;
  private lastReason = '';
  private remindedAt = 0;
  private droppedLoggedAt = -Infinity;

  constructor(
    @Inject(CassandraService) private readonly cassandra: StatementRunner,
    @Inject(FailoverService) private readonly failover: FailoverForDeletes,
    private readonly timestamps: TimestampsService,
    private readonly contexts: RequestContextService,
    private readonly shedding: LoadSheddingService,
    settings: Settings,
    @InjectMetric('kask_pending_deletes_total') private readonly events: Counter<'event'>,
    private readonly logger: PinoLogger,
  ) {
    this.shutdownMs = Math.min(MAX_SHUTDOWN_MS, settings.shutdown_timeout_ms * MAX_SHUTDOWN_SHARE);
    for (const event of PENDING_DELETE_EVENTS) events.inc({ event }, 0);
  }

  get count(): number {
    return this.pending.size;
  }

  /** Returns the age of the oldest pending delete, or 0 if there is none. */
  oldestSeconds(): number {
    const { oldest } = this.pending;
    return oldest ? (performance.now() - oldest.since) / 1000 : 0;
  }

  /**
   * Calls `attempt` when a client's delete gets a slot. If it gets none in time, defers the delete, and
   * rejects with a StorageError. A delete runs without a slot in two cases in which load is not the cause of
   * the delay: during a fallback, up to UNLIMITED_IN_FALLBACK, and if the local nodes were quick while it
   * waited.
   */
  attemptOrDefer(
    requested: RequestedDelete,
    { arrivedAt, deadline }: RequestContext,
    attempt: () => Promise<DeleteResult>,
  ): Promise<DeleteResult> {
    this.inProgress.add(requested);
    const onTurn = async (rejection?: StorageError): Promise<DeleteResult> => {
      // If the local nodes have been quick meanwhile, the slots are only waiting for another datacenter. That
      // must not fail a logout.
      if (!rejection || this.failover.wereNodesQuickSince(arrivedAt)) return attempt();
      this.defer(requested, rejection.message);
      throw rejection;
    };
    const needsSlot = !this.failover.fallbackDatacenter() || this.inProgress.size > UNLIMITED_IN_FALLBACK;
    const result = needsSlot ? this.shedding.runDelete(deadline, onTurn) : onTurn();
    return result.finally(() => this.inProgress.delete(requested));
  }

  /**
   * Resolves with `ok` if every datacenter has acknowledged the delete, and with `pending` if only the
   * datacenter in use has. Rejects if that datacenter fails too; the delete is still repeated then. If the
   * first attempt has an error that repeats cannot cure, such as a missing permission, rejects without making
   * the delete pending.
   */
  async delete(row: Row, { timestamp, deadline, trace }: PendingDeleteOptions): Promise<DeleteResult> {
    try {
      await this.deleteEverywhere({ row, timestamp }, { deadline: this.eachQuorumDeadline(deadline), trace });
      return 'ok';
    } catch (error) {
      if (!isWorthRepeating(error)) throw error;
      this.lastReason = error.message;
      await this.deleteLocally(this.pending.add(row, timestamp), { deadline, trace });
      return 'pending';
    }
  }

  /**
   * Runs a last round, and logs how many deletes remain. Cassandra is still connected, because Nest stops the
   * dependencies of this class later.
   */
  async onApplicationShutdown(): Promise<void> {
    this.isStopped = true;
    clearInterval(this.timer);
    for (const requested of this.inProgress) this.defer(requested, 'the process is stopping');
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

  /** Returns the deadline of a request's attempt at EACH_QUORUM, from the deadline of the request. */
  private eachQuorumDeadline(deadline: number): number {
    const now = performance.now();
    const usualMs = (deadline - now) * EACH_DATACENTER_SHARE;
    if (!this.hasEachQuorumFailed) return now + usualMs;
    const localLatencyMs = this.failover.fallbackDatacenter() ? 0 : this.failover.lastLatencyMs();
    const { ms, localLatencies } = TIMEOUT_AFTER_FAILURE;
    return now + Math.min(usualMs, ms + localLatencies * localLatencyMs);
  }

  /**
   * Returns the row and timestamp for an attempt. A final delete gets a timestamp CLOSED_SECONDS after each
   * attempt, not after the first one, because a datacenter that is cut off accepts writes until the delete
   * arrives.
   */
  private stamp(row: Row, timestamp: DeleteTimestamp): Pick<StatementRequest, 'row' | 'timestamp'> {
    return { row, timestamp: timestamp === FINAL ? this.timestamps.now() + CLOSED_SECONDS * 1e6 : timestamp };
  }

  /** Deletes the row at EACH_QUORUM, which completes its pending delete. */
  private async deleteEverywhere(
    { row, timestamp }: Pick<PendingDelete, 'row' | 'timestamp'>,
    context: StatementContext,
  ): Promise<void> {
    try {
      await this.cassandra.run({ statement: 'delete', ...this.stamp(row, timestamp) }, context);
    } catch (error) {
      this.hasEachQuorumFailed = true;
      throw error;
    }
    this.hasEachQuorumFailed = false;
    this.pending.acknowledge(row, timestamp);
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

  private defer({ rows, timestamp }: RequestedDelete, reason: string): void {
    this.lastReason = reason;
    for (const row of rows) this.pending.add(row, timestamp, { isDeferred: true });
  }

  private onEvent(event: PendingDeleteEvent): void {
    this.events.inc({ event });
    if (event === 'added' && this.pending.size === 1) this.scheduleRounds();
    if (event === 'done' && this.pending.size === 0) this.cancelRounds();
    if (event === 'dropped') this.logDropped();
  }

  private scheduleRounds(): void {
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

  private cancelRounds(): void {
    clearInterval(this.timer);
    this.logger.info({ msg: 'no delete is pending any more' });
  }

  private logDropped(): void {
    const now = performance.now();
    if (now - this.droppedLoggedAt < LOG_INTERVAL_MS) return;
    this.droppedLoggedAt = now;
    this.logger.error({
      msg: 'too many deletes are pending: the oldest are given up',
      most: this.pending.size,
    });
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
  private async repeatAll(scope: RepeatScope): Promise<void> {
    const entries =
      scope === 'locally' ? this.notDeletedLocally() : this.pending.filter(({ isDeferred }) => !isDeferred);
    entries.sort((a, b) => a.failures[scope] - b.failures[scope]);
    for (let size = this.isStopped ? GROUP_SIZE : FIRST_GROUP_SIZE; entries.length > 0; size = GROUP_SIZE) {
      const results = await Promise.all(entries.splice(0, size).map((entry) => this.repeat(entry, scope)));
      if (!this.isStopped && !results.includes(true)) return;
    }
  }

  /** Returns whether the attempt has succeeded. Never rejects. */
  private async repeat(entry: PendingDelete, scope: RepeatScope): Promise<boolean> {
    // The other round, or a later request, may have completed the delete since this round began.
    if (!this.pending.has(entry.row)) return true;
    const attempt = () => this.attemptRepeat(entry, scope);
    try {
      await (this.isStopped ? attempt() : this.shedding.runRepeat(scope, attempt));
      return true;
    } catch (error) {
      entry.failures[scope]++;
      this.lastReason = error instanceof StorageError ? error.message : stackWithoutMessage(error);
      return false;
    } finally {
      entry.isDeferred = false;
    }
  }

  /**
   * Sends one repeat. A deferred delete goes to all datacenters at once if that is likely to succeed, so that
   * it costs overloaded nodes one statement instead of two.
   */
  private attemptRepeat(entry: PendingDelete, scope: RepeatScope): Promise<void> {
    const locally = () => this.deleteLocally(entry, this.contexts.create());
    const everywhere = () => this.deleteEverywhere(entry, this.contexts.create());
    if (scope === 'everywhere') return everywhere();
    return entry.isDeferred && !this.hasEachQuorumFailed ? everywhere().catch(locally) : locally();
  }

  /**
   * Returns the pending deletes that the datacenter in use has not acknowledged. After a change of
   * datacenter, they include those of the previous one, because the new one may still have these sessions.
   */
  private notDeletedLocally(): PendingDelete[] {
    return this.pending.filter(({ deletedIn }) => deletedIn !== this.datacenter);
  }

  private get datacenter(): string {
    return this.failover.fallbackDatacenter() ?? 'local';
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
