import { Inject, Injectable, Optional } from '@nestjs/common';
import { ConcurrencyLimit } from './concurrency-limit.js';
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
import { OverloadError, StorageError } from './storage-error.js';

/** Injection token of the store that the setting `storage` selects. */
export const BACKING_STORE = Symbol('BACKING_STORE');

const refuse = (): Promise<never> =>
  Promise.reject(
    new StorageError('unavailable', 'no store: override SessionStore, or use AppModule.register'),
  );
/** For a testing module without `StorageModule.forRoot`. */
const NO_STORE: SessionStore = { get: refuse, set: refuse, renew: refuse, delete: refuse, probe: refuse };

/** Rejects operations above the concurrency limit with an OverloadError. */
@Injectable()
export class LimitedSessionStore extends SessionStore {
  constructor(
    @Optional() @Inject(BACKING_STORE) private readonly store: SessionStore = NO_STORE,
    private readonly limit: ConcurrencyLimit,
  ) {
    super();
  }

  get(row: Row, options?: ReadOptions): Promise<Session | undefined> {
    return runWithin(this.limit, () => this.store.get(row, options));
  }

  set(row: Row, value: Buffer, options: SetOptions): Promise<void> {
    return runWithin(this.limit, () => this.store.set(row, value, options));
  }

  renew(row: Row, options: RenewOptions): Promise<Session | undefined> {
    return runWithin(this.limit, () => this.store.renew(row, options));
  }

  /** Deletes have no limit: they are few and small, and clients do not repeat a logout. */
  delete(row: Row, options?: DeleteOptions): Promise<DeleteOutcome> {
    return this.store.delete(row, options);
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
