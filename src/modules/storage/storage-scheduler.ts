import type { StorageError } from './storage-error.js';

/** The purpose of a repeated delete: to apply it in the datacenter in use, or in all others too. */
export type RepeatScope = 'locally' | 'everywhere';

/**
 * The concurrency limit, as a store sees it. Reads and writes pass the limit before they reach the store.
 * Deletes, their repeats and hedges pass it inside the store, because only the store knows what to do if
 * there is no room.
 *
 * LimitsModule provides LoadSheddingService for this class.
 */
export abstract class StorageScheduler {
  /** Whether the limit has room for optional work, such as a hedge. */
  abstract readonly hasFreeSlot: boolean;

  /**
   * Calls `execute` when a client's delete gets a slot. If it gets none in time, calls `execute` without a
   * slot, and with the error for the client: a delete must not be dropped. `deadline` is that of the request.
   */
  abstract runDelete<T>(deadline: number, execute: (rejection?: StorageError) => Promise<T>): Promise<T>;

  /**
   * Calls `execute` when the repeat of a delete gets a slot, however long that takes. The caller has to bound
   * the number of waiting repeats.
   */
  abstract runRepeat<T>(scope: RepeatScope, execute: () => Promise<T>): Promise<T>;
}
