import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import { Counter } from 'prom-client';
import { Settings } from '../../../config/settings.js';
import { stackWithoutMessage } from '../../../logging/error-stack.js';
import { OK, PENDING, type Row, rowId, type WriteResult } from '../session-store.js';
import { StorageError } from '../storage-error.js';
import { isMissingGrant } from './cassandra-errors.js';
import { CassandraService, type Limits, type RunOptions } from './cassandra.service.js';
import type { StatementRequest } from './statements.js';

/** Share of the time limit in which all datacenters can acknowledge a delete. The rest is for the local one alone. */
const EACH_DATACENTER_SHARE = 0.8;
/** Shorter limit while a datacenter is silent. The others acknowledge within this time. */
const EACH_DATACENTER_SUSPECT_MS = 300;

const MIN_RETRY_MS = 1_000;
const MAX_RETRY_MS = 10_000;
const MAX_CONCURRENT = 64;
/** Both limits together keep the heap that pending deletes use below 40 MB. The second one counts the characters of keys. */
const MAX_PENDING = 100_000;
const MAX_KEY_CHARACTERS = 8_000_000;
const REMINDER_MS = 60_000;
/** The last attempts at shutdown take at most this time, and this share of `shutdown_timeout_ms`. */
const MAX_SHUTDOWN_MS = 5_000;
const MAX_SHUTDOWN_SHARE = 0.25;

interface DeleteOptions extends Limits {
  /** Microseconds since the epoch. All attempts use it, so that none of them deletes a later write. */
  readonly timestamp: number;
}

interface PendingDelete {
  readonly row: Row;
  readonly timestamp: number;
  /** The time of the first failure, of `performance.now()`. */
  readonly since: number;
}

/**
 * Deletes sessions in every datacenter (ADR 0006, 0017). A delete that a datacenter does not acknowledge is pending: it is repeated until
 * it succeeds. Session keys are credentials, so they stay in memory.
 */
@Injectable()
export class PendingDeletes implements OnApplicationShutdown {
  /** By row, the oldest first. */
  private readonly pending = new Map<string, PendingDelete>();
  private keyCharacters = 0;
  private readonly shutdownMs: number;
  /** The last attempt timed out: a datacenter is silent, and Cassandra has not noticed it yet. */
  private isSilent = false;
  private failedRounds = 0;
  private timer: NodeJS.Timeout | undefined;
  private isRetrying = false;
  private isStopped = false;
  private lastReason = '';
  private remindedAt = 0;
  private droppedLoggedAt = -Infinity;

  constructor(
    private readonly cassandra: CassandraService,
    settings: Settings,
    @InjectMetric('kask_pending_deletes_total') private readonly events: Counter<'event'>,
    private readonly logger: PinoLogger,
  ) {
    this.shutdownMs = Math.min(MAX_SHUTDOWN_MS, settings.shutdown_timeout_ms * MAX_SHUTDOWN_SHARE);
    for (const event of ['remembered', 'done', 'dropped']) events.inc({ event }, 0);
  }

  get count(): number {
    return this.pending.size;
  }

  oldestSeconds(): number {
    const [oldest] = this.pending.values();
    return oldest ? (performance.now() - oldest.since) / 1000 : 0;
  }

  /** Rejects if the local datacenter does not acknowledge the delete either. The delete is repeated in that case too. */
  async delete(row: Row, { timestamp, deadline, trace }: DeleteOptions): Promise<WriteResult> {
    const request = { row, timestamp };
    const start = performance.now();
    const shareMs = (deadline - start) * EACH_DATACENTER_SHARE;
    const isSuspect = this.isSilent && this.pending.size > 0;
    const timeoutMs = isSuspect ? Math.min(shareMs, EACH_DATACENTER_SUSPECT_MS) : shareMs;
    try {
      await this.cassandra.run({ statement: 'delete', ...request }, { deadline: start + timeoutMs, trace });
    } catch (error) {
      if (!isWorthRepeating(error)) throw error;
      this.add(row, timestamp, error);
      await this.deleteLocally(request, { deadline, trace });
      return PENDING;
    }
    this.acknowledge(row, timestamp);
    return OK;
  }

  /** Nest closes the connections to Cassandra after this, because this class depends on them. */
  async onApplicationShutdown(): Promise<void> {
    this.isStopped = true;
    clearTimeout(this.timer);
    if (this.pending.size === 0) return;
    this.logger.warn({ msg: 'trying pending deletes a last time', pending: this.pending.size });
    await Promise.race([this.repeatAll(), sleep(this.shutdownMs, undefined, { ref: false })]);
    if (this.pending.size === 0) return;
    this.logger.error({
      msg: 'ending with deletes that not every datacenter has acknowledged',
      pending: this.pending.size,
      reason: this.lastReason,
    });
  }

  private async deleteLocally(
    request: Pick<StatementRequest, 'row' | 'timestamp'>,
    options: RunOptions,
  ): Promise<void> {
    try {
      await this.cassandra.run({ statement: 'deleteLocally', ...request }, options);
    } catch (error) {
      // Cassandra refuses a delete without a quorum before it writes. At consistency level ONE it deletes at every replica that is up.
      if (isWorthRepeating(error) && error.kind === 'unavailable')
        await this.cassandra.run({ statement: 'deleteAtOne', ...request }, options);
      throw error;
    }
  }

  /** A later delete of the same row replaces the earlier one, and keeps its age. */
  private add({ table, key }: Row, timestamp: number, error: StorageError): void {
    this.recordFailure(error);
    // A copy, because an encrypted row also keeps its session key.
    const row = { table, key };
    const id = rowId(row);
    const previous = this.pending.get(id);
    if (previous && previous.timestamp > timestamp) return;
    this.pending.set(id, { row, timestamp, since: previous?.since ?? performance.now() });
    if (previous) return;
    this.events.inc({ event: 'remembered' });
    this.keyCharacters += key.length;
    while (this.pending.size > MAX_PENDING || this.keyCharacters > MAX_KEY_CHARACTERS) this.dropOldest();
    if (this.pending.size > 1) return;
    this.remindedAt = performance.now();
    this.logger.warn({
      msg: 'a delete is pending until every datacenter acknowledges it',
      reason: this.lastReason,
    });
    this.failedRounds = 0;
    this.schedule(MIN_RETRY_MS);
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

  /** After one success, the other pending deletes may succeed too. */
  private acknowledge(row: Row, timestamp: number): void {
    this.isSilent = false;
    const entry = this.pending.get(rowId(row));
    if (entry && entry.timestamp <= timestamp) this.remove(entry);
    if (this.pending.size === 0 || this.failedRounds === 0) return;
    this.failedRounds = 0;
    this.schedule(MIN_RETRY_MS);
  }

  private remove({ row }: PendingDelete): void {
    this.forget(row);
    this.events.inc({ event: 'done' });
    if (this.pending.size > 0) return;
    clearTimeout(this.timer);
    this.logger.info({ msg: 'no delete is pending any more' });
  }

  private forget(row: Row): void {
    this.pending.delete(rowId(row));
    this.keyCharacters -= row.key.length;
  }

  private schedule(delayMs: number): void {
    clearTimeout(this.timer);
    if (!this.isStopped && !this.isRetrying)
      this.timer = setTimeout(() => void this.runRound(), delayMs).unref();
  }

  /** Repeats one delete alone, a different one each round because keys have different replicas. If it succeeds, repeats all. */
  private async runRound(): Promise<void> {
    this.remind();
    this.isRetrying = true;
    const entries = [...this.pending.values()];
    const isBack = await this.repeat(entries[this.failedRounds % entries.length] as PendingDelete);
    this.failedRounds = isBack ? 0 : this.failedRounds + 1;
    if (isBack) await this.repeatAll();
    this.isRetrying = false;
    if (this.pending.size > 0) this.schedule(Math.min(MIN_RETRY_MS * 2 ** this.failedRounds, MAX_RETRY_MS));
  }

  /** Stops when a whole group fails, except at shutdown. */
  private async repeatAll(): Promise<void> {
    const entries = [...this.pending.values()];
    for (let i = 0; i < entries.length; i += MAX_CONCURRENT) {
      const group = entries.slice(i, i + MAX_CONCURRENT);
      const results = await Promise.all(group.map((entry) => this.repeat(entry)));
      if (!this.isStopped && !results.includes(true)) return;
    }
  }

  /** Resolves with whether every datacenter has acknowledged the delete. */
  private async repeat(entry: PendingDelete): Promise<boolean> {
    const { row, timestamp } = entry;
    try {
      await this.cassandra.run({ statement: 'delete', row, timestamp });
    } catch (error) {
      this.recordFailure(error);
      return false;
    }
    this.isSilent = false;
    if (this.pending.get(rowId(row)) === entry) this.remove(entry);
    return true;
  }

  private recordFailure(error: unknown): void {
    this.isSilent = error instanceof StorageError && error.kind === 'timeout';
    this.lastReason = error instanceof StorageError ? error.reason : stackWithoutMessage(error);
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
