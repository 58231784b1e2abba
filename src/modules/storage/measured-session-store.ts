import { Injectable } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { Counter, Histogram } from 'prom-client';
import { LimitedSessionStore } from './limited-session-store.js';
import {
  type DeleteOptions,
  type DeleteOutcome,
  type ReadOptions,
  type RenewOptions,
  type Row,
  type Session,
  SessionStore,
  type SetOptions,
} from './session-store.js';
import { OverloadError, StorageError, type StorageErrorKind } from './storage-error.js';

const OPERATIONS = ['get', 'set', 'renew', 'delete'] as const;

type Operation = (typeof OPERATIONS)[number];
type Result = DeleteOutcome | 'miss' | StorageErrorKind | 'error' | 'rejected';

/** Counts and times the operations of the storage. */
@Injectable()
export class MeasuredSessionStore extends SessionStore {
  constructor(
    private readonly store: LimitedSessionStore,
    @InjectMetric('kask_storage_operations_total') private readonly results: Counter,
    @InjectMetric('kask_storage_operation_duration_seconds') private readonly durations: Histogram,
  ) {
    super();
    for (const operation of OPERATIONS) durations.zero({ operation });
  }

  get(row: Row, options?: ReadOptions): Promise<Session | undefined> {
    return this.measure('get', () => this.store.get(row, options), okOrMiss);
  }

  set(row: Row, value: Buffer, options: SetOptions): Promise<void> {
    return this.measure(
      'set',
      () => this.store.set(row, value, options),
      () => 'ok',
    );
  }

  renew(row: Row, options: RenewOptions): Promise<Session | undefined> {
    return this.measure('renew', () => this.store.renew(row, options), okOrMiss);
  }

  delete(row: Row, options?: DeleteOptions): Promise<DeleteOutcome> {
    return this.measure(
      'delete',
      () => this.store.delete(row, options),
      (outcome) => outcome,
    );
  }

  /** Probes are not measured, because no client waits for them. */
  probe(): Promise<void> {
    return this.store.probe();
  }

  private async measure<T>(
    operation: Operation,
    run: () => Promise<T>,
    resultOf: (found: T) => Result,
  ): Promise<T> {
    const start = performance.now();
    let result: Result = 'error';
    try {
      const found = await run();
      result = resultOf(found);
      return found;
    } catch (error) {
      if (error instanceof StorageError) result = error instanceof OverloadError ? 'rejected' : error.kind;
      throw error;
    } finally {
      this.results.inc({ operation, result });
      // Rejections take no time, and would make an overloaded storage look fast.
      if (result !== 'rejected') this.durations.observe({ operation }, (performance.now() - start) / 1000);
    }
  }
}

/** The label `result` in metrics, for a read or a renewal. */
export function okOrMiss(session: Session | undefined): 'ok' | 'miss' {
  return session ? 'ok' : 'miss';
}
