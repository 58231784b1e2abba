import { Injectable } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { Counter } from 'prom-client';
import type { Row } from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { CassandraService, type StatementContext } from './cassandra.service.js';
import type { SelectedColumns } from './statements.js';

const TIMEOUT_MS = 1_000;
/** A second read gets at most this share of the time that its request has left, because more statements may follow. */
const DEADLINE_SHARE = 0.5;
/**
 * The usual limit is enough for 80 reads a second with datacenters that are 60 ms apart. That many would overload busy nodes.
 * Hits then leave room for misses, because a wrong miss logs a user out.
 */
const MAX_RUNNING = { usual: 16, busy: { hits: 3, misses: 4 } };
/** The local nodes count as busy if the first read takes longer. */
const BUSY_MS = 50;
/** The first reads of a process have the usual limit. After a loss of power, nodes are slow at first, and most likely behind. */
const FIRST_READS = 80;
/**
 * A read that timed out still counts as running for this long. While a replica hangs, the read blocks a thread of its coordinator until
 * Cassandra's `read_request_timeout` of five seconds, and local reads need the same threads.
 */
const TIMED_OUT_MS = 4_000;
/** A younger write may still be on its way to the local nodes. */
const RECENT_WRITE_MS = 5_000;
/** Write times that differ by less belong to the same write: each renewal adds a microsecond, whenever it is made. */
const RENEWALS_MICROS = 1_000;

const OUTCOMES = ['same', 'missed_write', 'recent_write', 'deleted', 'failed', 'skipped'] as const;
type Outcome = (typeof OUTCOMES)[number];
type Found = SelectedColumns | undefined;

/**
 * Repeats a read at EACH_QUORUM while the local nodes may lack writes (ADR 0026). Cassandra then merges the rows of all datacenters
 * by timestamp, and repairs the local one.
 */
@Injectable()
export class ReadConfirmationService {
  private running = 0;
  private reads = 0;

  constructor(
    private readonly cassandra: CassandraService,
    @InjectMetric('kask_cassandra_second_reads_total') private readonly outcomes: Counter<'outcome'>,
  ) {
    for (const outcome of OUTCOMES) outcomes.inc({ outcome }, 0);
  }

  /** Reads a row at LOCAL_QUORUM, and confirms the answer if necessary. Rejects only if that first read fails. */
  async read(statement: 'get' | 'getWritten', row: Row, context: StatementContext): Promise<Found> {
    const { cassandra } = this;
    const start = performance.now();
    const first = cassandra.failover.confirmsReads ? 'getWritten' : statement;
    const local = await cassandra.run({ statement: first, row }, context);
    if (!cassandra.failover.confirmsReads) return local;
    const isSlow = ++this.reads > FIRST_READS && performance.now() - start > BUSY_MS;
    const limit = isSlow ? MAX_RUNNING.busy[local ? 'hits' : 'misses'] : MAX_RUNNING.usual;
    if (this.running < limit) return this.confirm(local, row, context);
    this.outcomes.inc({ outcome: 'skipped' });
    return local;
  }

  private async confirm(local: Found, row: Row, context: StatementContext): Promise<Found> {
    const { cassandra } = this;
    const { trace } = context;
    const now = performance.now();
    const deadline = now + Math.min((context.deadline - now) * DEADLINE_SHARE, TIMEOUT_MS);
    this.running++;
    try {
      const merged = await cassandra.run({ statement: 'getEverywhere', row }, { deadline, trace });
      this.running--;
      const outcome = compare(local, merged);
      this.outcomes.inc({ outcome });
      if (outcome === 'missed_write') cassandra.failover.recordMissedWrite();
      else cassandra.failover.recordConfirmedRead();
      return merged;
    } catch (error) {
      const isSlow = error instanceof StorageError && error.isTimeoutOrOverload;
      setTimeout(() => this.running--, isSlow ? TIMED_OUT_MS : 0).unref();
      this.outcomes.inc({ outcome: 'failed' });
      return local;
    }
  }
}

/** Compares write times, because a renewal changes the bytes of an encrypted value. */
function compare(local: Found, merged: Found): Outcome {
  // CQL does not return the time of a delete, which may have happened between the two reads.
  if (!merged) return local ? 'deleted' : 'same';
  const { writtenAt = 0 } = merged;
  // A read that began before the state `catching_up` has no write time.
  if (local && writtenAt - (local.writtenAt ?? writtenAt) < RENEWALS_MICROS) return 'same';
  return Date.now() - writtenAt / 1_000 > RECENT_WRITE_MS ? 'missed_write' : 'recent_write';
}
