import { DiskSpace } from './disk-space.js';
import type { Environment } from './environment.js';

/**
 * Reads and writes inside a transaction. Other changes share the transaction, so a change may throw only
 * before it writes.
 */
export type Change<T> = (space: DiskSpace) => T;

interface Resolvers {
  resolve: (result: unknown) => void;
  reject: (error: unknown) => void;
}

/**
 * Commits the changes of the embedded store. A commit waits for the disk, so changes have to share commits.
 * LMDB's own queue would put all of them into one transaction, and concurrent logouts would then not fit on a
 * nearly full disk.
 *
 * One transaction runs at a time. It takes waiting changes until DiskSpace reports that it is full, and the
 * rest wait for the next one (group commit). Changes always apply in the order of the calls. A change that
 * throws fails alone. A failed commit fails all changes, including the waiting ones.
 */
export class WriteQueue {
  private readonly waiting = new Map<Change<unknown>, Resolvers>();
  private isCommitting = false;

  constructor(private readonly environment: Environment) {}

  /**
   * Resolves with the result of the change when it is on disk. The function identifies the change in the
   * queue, so each call needs a new one.
   */
  write<T>(change: Change<T>): Promise<T> {
    return new Promise<unknown>((resolve, reject) => {
      this.waiting.set(change, { resolve, reject });
      if (!this.isCommitting) void this.commitWaiting();
    }) as Promise<T>;
  }

  /** Drops a change that no caller waits for any more, unless its transaction has started. */
  withdraw(change: Change<unknown>): void {
    this.waiting.delete(change);
  }

  private async commitWaiting(): Promise<void> {
    this.isCommitting = true;
    while (this.waiting.size > 0) {
      const space = new DiskSpace(this.environment);
      const results = new Map<Resolvers, unknown>();
      try {
        await this.environment.root.transaction(() => this.applyWaiting(space, results)).catch(rethrowCause);
        space.restoreTail();
        for (const [{ resolve }, result] of results) resolve(result);
      } catch (error) {
        // The waiting changes fail too, or a transaction that cannot start would be repeated forever.
        for (const { reject } of [...results.keys(), ...this.waiting.values()]) reject(error);
        this.waiting.clear();
      }
    }
    this.isCommitting = false;
  }

  private applyWaiting(space: DiskSpace, results: Map<Resolvers, unknown>): void {
    for (const [change, resolvers] of this.waiting) {
      if (space.isTransactionFull) return;
      this.waiting.delete(change);
      try {
        results.set(resolvers, change(space));
      } catch (error) {
        resolvers.reject(error);
      }
    }
  }
}

/**
 * Throws the cause of a failed commit. The error of lmdb says only that the commit failed, and has the cause
 * in a promise that rejects.
 */
async function rethrowCause(error: Error & { commitError?: Promise<never> }): Promise<never> {
  await error.commitError;
  throw error;
}
