import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import { Counter } from 'prom-client';
import type { ReadOptions, Row } from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { CassandraService, type Limits } from './cassandra.service.js';
import type { SelectedColumns } from './statements.js';

const TIMEOUT_MS = 1_000;
/** A second read gets at most this share of the time that its request has left, because more statements may follow. */
const DEADLINE_SHARE = 0.5;
/** Applies until a missed write is found. A process in production has about three misses a second. */
const MAX_MISSES_PER_SECOND = 5;
/** A new process confirms so many misses even after its first minute, because clients may return long after its start. */
const FIRST_MISSES = 100;
/** Enough for 80 reads a second with datacenters that are 60 ms apart. Hits leave room, because a wrong miss logs a user out. */
const MAX_RUNNING = { forHits: 12, forMisses: 16 };
/**
 * A read that timed out still counts as running for this long. While a replica hangs, the read blocks a thread of its coordinator until
 * Cassandra's `read_request_timeout` of five seconds, and local reads need the same threads.
 */
const TIMED_OUT_MS = 4_000;
/** A younger write may still be on its way to the local nodes. */
const RECENT_WRITE_MS = 5_000;
/** Write times that differ by less belong to the same write: each renewal adds a microsecond, whenever it is made. */
const RENEWALS_MICROS = 1_000;
/** All reads are confirmed for this long after the last missed write was found. */
const BEHIND_MS = 60_000;

const OUTCOMES = ['same', 'missed_write', 'recent_write', 'deleted', 'failed', 'skipped'] as const;
type Outcome = (typeof OUTCOMES)[number];
type Found = SelectedColumns | undefined;

/**
 * Repeats a read at EACH_QUORUM while the local nodes may lack writes (ADR 0026). Cassandra then merges the rows of all datacenters
 * by timestamp, and repairs the local one. Only misses are confirmed, until one shows that the local nodes are behind.
 */
@Injectable()
export class ReadConfirmationService implements OnApplicationShutdown {
  /** Without `request_id`, because the state affects all requests. */
  private readonly logger: Logger;
  /** Set while the local nodes are known to be behind. */
  private behindTimer: NodeJS.Timeout | undefined;
  private started = 0;
  private running = 0;
  private missWindow = { endsAt: 0, misses: 0 };

  constructor(
    private readonly cassandra: CassandraService,
    @InjectMetric('kask_cassandra_second_reads_total') private readonly outcomes: Counter<'outcome'>,
    { logger }: PinoLogger,
  ) {
    this.logger = logger;
    for (const outcome of OUTCOMES) outcomes.inc({ outcome }, 0);
  }

  onApplicationShutdown(): void {
    clearTimeout(this.behindTimer);
  }

  /** Reads a row at LOCAL_QUORUM, and confirms the answer if necessary. Rejects only if that first read fails. */
  async read(statement: 'get' | 'getWritten', row: Row, limits: Limits & ReadOptions): Promise<Found> {
    const { cassandra } = this;
    const local = await cassandra.run({ statement: this.isBehind ? 'getWritten' : statement, row }, limits);
    if (!this.isInDoubt(local) || !cassandra.isReplicating) return local;
    if (local ? this.admitHit(limits) : this.admitMiss()) return this.confirm(local, row, limits);
    this.record('skipped');
    return local;
  }

  private get isBehind(): boolean {
    return this.behindTimer !== undefined;
  }

  private isInDoubt(local: Found): boolean {
    return this.isBehind || (!local && (this.started < FIRST_MISSES || this.cassandra.mayBeBehind));
  }

  private admitHit({ isBusy }: ReadOptions): boolean {
    return !isBusy && this.running < MAX_RUNNING.forHits;
  }

  private admitMiss(): boolean {
    if (this.running >= MAX_RUNNING.forMisses) return false;
    if (this.isBehind) return true;
    const now = performance.now();
    if (now >= this.missWindow.endsAt) this.missWindow = { endsAt: now + 1_000, misses: 0 };
    return ++this.missWindow.misses <= MAX_MISSES_PER_SECOND;
  }

  private async confirm(local: Found, row: Row, limits: Limits & ReadOptions): Promise<Found> {
    const { requestDeadline = limits.deadline, trace } = limits;
    const now = performance.now();
    const deadline = now + Math.min((requestDeadline - now) * DEADLINE_SHARE, TIMEOUT_MS);
    this.started++;
    this.running++;
    try {
      const merged = await this.cassandra.run({ statement: 'getEverywhere', row }, { deadline, trace });
      this.running--;
      this.record(compare(local, merged));
      return merged;
    } catch (error) {
      const isSlow = error instanceof StorageError && error.isTimeoutOrOverload;
      setTimeout(() => this.running--, isSlow ? TIMED_OUT_MS : 0).unref();
      this.record('failed');
      return local;
    }
  }

  private record(outcome: Outcome): void {
    this.outcomes.inc({ outcome });
    if (outcome !== 'missed_write') return;
    if (!this.isBehind)
      this.logger.warn({ msg: 'the local Cassandra nodes are behind: confirming all reads' });
    clearTimeout(this.behindTimer);
    this.behindTimer = setTimeout(() => {
      this.behindTimer = undefined;
      this.logger.info({ msg: 'no missed write found for a minute: no longer confirming all reads' });
    }, BEHIND_MS).unref();
  }
}

/** Compares write times, because a renewal changes the bytes of an encrypted value. */
function compare(local: Found, merged: Found): Outcome {
  // CQL does not return the time of a delete, which may have happened between the two reads.
  if (!merged) return local ? 'deleted' : 'same';
  const { writtenAt = 0 } = merged;
  // A read that began before the first missed write was found has no write time.
  if (local && writtenAt - (local.writtenAt ?? writtenAt) < RENEWALS_MICROS) return 'same';
  return Date.now() - writtenAt / 1_000 > RECENT_WRITE_MS ? 'missed_write' : 'recent_write';
}
