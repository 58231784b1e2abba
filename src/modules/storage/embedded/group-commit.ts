import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Environment } from './environment.js';
import { WriteBatch } from './write-batch.js';

/** Adds writes to a batch. If it throws, it must not have added any. */
export type Change<T> = (batch: WriteBatch) => T;

interface Waiting {
  change: Change<unknown>;
  resolve: (result: unknown) => void;
  reject: (error: unknown) => void;
}

/** Commits writes in groups, because each commit flushes the disk. Writes that arrive during a commit form the next group. */
export class GroupCommit {
  private readonly waiting: Waiting[] = [];
  private running: Promise<void> | undefined;

  constructor(private readonly environment: Environment) {}

  /** Resolves with the result of the change when it is on disk. Changes are made in the order of the calls. */
  write<T>(change: Change<T>): Promise<T> {
    return new Promise<unknown>((resolve, reject) => {
      this.waiting.push({ change, resolve, reject });
      this.running ??= this.commitWaiting();
    }) as Promise<T>;
  }

  /** Drops a change that no caller waits for any more, unless its commit has started. */
  withdraw(change: Change<unknown>): void {
    const index = this.waiting.findIndex((each) => each.change === change);
    if (index >= 0) this.waiting.splice(index, 1);
  }

  /** Resolves when no change is waiting. */
  async idle(): Promise<void> {
    await this.running;
  }

  private async commitWaiting(): Promise<void> {
    await nextTurn(); // Requests that arrive together share a commit.
    let settle = (): void => undefined;
    while (this.waiting.length > 0) {
      const commit = this.commitGroup();
      settle(); // The callers of one group continue while the disk writes the next one.
      settle = await commit;
    }
    this.running = undefined;
    settle();
  }

  /** Resolves when the group is on disk or has failed, with a function that settles the promises of its callers. */
  private async commitGroup(): Promise<() => void> {
    const batch = new WriteBatch(this.environment);
    const settlements: { resolve: () => void; reject: (error: unknown) => void }[] = [];
    while (this.waiting.length > 0 && !batch.space.isGroupFull) {
      const { change, resolve, reject } = this.waiting.shift() as Waiting;
      try {
        const result = change(batch);
        settlements.push({ resolve: () => resolve(result), reject });
      } catch (error) {
        reject(error);
      }
    }
    try {
      if (settlements.length > 0) await batch.commit();
      return () => settlements.forEach(({ resolve }) => resolve());
    } catch (error) {
      return () => settlements.forEach(({ reject }) => reject(error));
    }
  }
}
