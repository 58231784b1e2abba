import { Inject, Injectable } from '@nestjs/common';
import { type ConcurrencyLimit, ConcurrencyLimits } from './concurrency-limit.js';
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
import { OverloadError, StorageError } from './storage-error.js';

/** Injection token of the store that the setting `storage` selects. */
export const BACKING_STORE = Symbol('BACKING_STORE');

/** Rejects operations above the concurrency limit with an OverloadError. */
@Injectable()
export class LimitedSessionStore extends SessionStore {
  constructor(
    @Inject(BACKING_STORE) private readonly store: SessionStore,
    private readonly limits: ConcurrencyLimits,
  ) {
    super();
  }

  get(row: Row, options?: ReadOptions): Promise<Session | undefined> {
    return runWithin(this.limits.plain, () => this.store.get(row, options));
  }

  set(row: Row, value: Buffer, options: SetOptions): Promise<WriteResult> {
    const limit = options.condition ? this.limits.conditional : this.limits.plain;
    return runWithin(limit, () => this.store.set(row, value, options));
  }

  replace(row: Row, value: Buffer, options: ReplaceOptions): Promise<WriteResult> {
    return runWithin(this.limits.plain, () => this.store.replace(row, value, options));
  }

  renew(row: Row, options: RenewOptions): Promise<WriteResult> {
    const limit = options.condition ? this.limits.conditional : this.limits.plain;
    return runWithin(limit, () => this.store.renew(row, options));
  }

  /** Deletes have no limit: they are few and small, and clients do not repeat a logout. */
  delete(row: Row, options?: DeleteOptions): Promise<WriteResult> {
    return this.store.delete(row, options);
  }

  import(row: Row, session: Session): Promise<void> {
    return this.store.import(row, session);
  }

  probe(): Promise<void> {
    return this.store.probe();
  }
}

async function runWithin<T>(limit: ConcurrencyLimit, operation: () => Promise<T>): Promise<T> {
  if (limit.isReached) throw new OverloadError();
  const start = performance.now();
  let isUnavailable = false;
  limit.begin();
  try {
    return await operation();
  } catch (error) {
    isUnavailable = error instanceof StorageError && error.kind === 'unavailable';
    throw error;
  } finally {
    limit.end(performance.now() - start, isUnavailable);
  }
}
