import { Injectable } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { Counter, Histogram } from 'prom-client';
import { LimitedSessionStore } from './limited-session-store.js';
import {
  type DeleteOptions,
  type ReadOptions,
  type RenewOptions,
  type ReplaceOptions,
  type Row,
  type Session,
  SessionStore,
  type SetOptions,
  type WriteResult,
} from './session-store.js';
import { OverloadError, StorageError, type StorageErrorKind } from './storage-error.js';

const OPERATIONS = ['get', 'set', 'touch', 'delete', 'set_if', 'touch_if', 'delete_if'] as const;

type Operation = (typeof OPERATIONS)[number];
type Result = WriteResult['outcome'] | StorageErrorKind | 'error' | 'refused';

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
    return this.measure('get', () => this.store.get(row, options));
  }

  set(row: Row, value: Buffer, options: SetOptions): Promise<WriteResult> {
    return this.measure(options.condition ? 'set_if' : 'set', () => this.store.set(row, value, options));
  }

  replace(row: Row, value: Buffer, options: ReplaceOptions): Promise<WriteResult> {
    return this.measure('set', () => this.store.replace(row, value, options));
  }

  renew(row: Row, options: RenewOptions): Promise<WriteResult> {
    return this.measure(options.condition ? 'touch_if' : 'touch', () => this.store.renew(row, options));
  }

  delete(row: Row, options?: DeleteOptions): Promise<WriteResult> {
    return this.measure(options?.condition ? 'delete_if' : 'delete', () => this.store.delete(row, options));
  }

  /** Imports and probes are not measured, because no client waits for them. */
  import(row: Row, session: Session): Promise<void> {
    return this.store.import(row, session);
  }

  probe(): Promise<void> {
    return this.store.probe();
  }

  private async measure<T extends Session | WriteResult | undefined>(
    operation: Operation,
    run: () => Promise<T>,
  ): Promise<T> {
    const start = performance.now();
    let result: Result = 'error';
    try {
      const found = await run();
      result = found ? ('outcome' in found ? found.outcome : 'ok') : 'miss';
      return found;
    } catch (error) {
      if (error instanceof StorageError) result = error instanceof OverloadError ? 'refused' : error.kind;
      throw error;
    } finally {
      this.results.inc({ operation, result });
      // Rejections take no time, and would make an overloaded storage look fast.
      if (result !== 'refused') this.durations.observe({ operation }, (performance.now() - start) / 1000);
    }
  }
}
