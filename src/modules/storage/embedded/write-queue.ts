import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { MAX_PENDING_DELETES } from '../../../config/capacity.js';
import type { StoreFile } from './store-file.js';
import { type Change, Transaction } from './transaction.js';

interface Resolvers {
  resolve: (result: unknown) => void;
  reject: (error: unknown) => void;
}

/** A change that has run in a transaction which is not committed yet. */
interface AppliedChange extends Resolvers {
  change: Change<unknown>;
  result: unknown;
}

/**
 * Replaces the resolvers of a delete whose caller has got an error, which frees the memory of its request.
 */
const NO_CALLER: Resolvers = { resolve: () => undefined, reject: () => undefined };

/**
 * The pause before the deletes of a failed commit are repeated. It keeps a broken disk from occupying the
 * process, and is well below the default timeout of the writes that wait meanwhile.
 */
const REPEAT_PAUSE_MS = 250;

/**
 * Commits the changes of the embedded store. A commit waits for the disk, so changes have to share commits.
 * LMDB's own queue would put all of them into one transaction, and concurrent logouts would then not fit on a
 * nearly full disk.
 *
 * One transaction runs at a time. It takes waiting changes until DiskSpace reports that it is full, and the
 * rest wait for the next one (group commit). Changes always apply in the order of the calls. A change that
 * throws fails alone. A failed commit fails all changes, including the waiting ones.
 *
 * Some clients do not repeat a logout. So a delete stays in the queue after a timeout or a failed commit,
 * within MAX_PENDING_DELETES. It keeps its place before all later changes, and therefore removes no later
 * write.
 */
export class WriteQueue {
  private readonly waiting = new Map<Change<unknown>, Resolvers>();
  /** The deletes that are not on disk yet, the oldest first, each with the length of its keys. */
  private readonly deletes = new Map<Change<unknown>, number>();
  private keyCharacters = 0;
  /** When the running transaction began, by `performance.now()`. Undefined while the queue is idle. */
  private busySince: number | undefined;
  private isClosed = false;

  /** @param onDeleteLost is called when the queue gives up a delete that it has kept */
  constructor(
    private readonly file: StoreFile,
    private readonly onDeleteLost: (reason: string) => void = () => undefined,
  ) {}

  /** The number of deletes that are not on disk yet. */
  get pendingDeletes(): number {
    return this.deletes.size;
  }

  /** How long the running transaction has taken so far, in milliseconds. */
  get busyMs(): number {
    return this.busySince === undefined ? 0 : performance.now() - this.busySince;
  }

  /**
   * Resolves with the result of the change when it is on disk. The function identifies the change in the
   * queue, so each call needs a new one.
   */
  write<T>(change: Change<T>): Promise<T> {
    return new Promise<unknown>((resolve, reject) => {
      this.waiting.set(change, { resolve, reject });
      if (this.busySince === undefined) void this.commitWaiting();
    }) as Promise<T>;
  }

  /** Marks a change as a delete, which is kept until it is on disk or throws. Call this before `write`. */
  keepDelete(change: Change<unknown>, keyCharacters: number): void {
    if (this.isClosed) return this.onDeleteLost('the service stops');
    this.deletes.set(change, keyCharacters);
    this.keyCharacters += keyCharacters;
    const max = MAX_PENDING_DELETES;
    while (this.deletes.size > max.count || this.keyCharacters > max.keyCharacters) {
      const [oldest] = this.deletes.keys();
      this.giveUpDelete(oldest!, 'too many deletes are pending');
    }
  }

  /**
   * Drops a change that no caller waits for any more, unless it is a delete or its transaction has started.
   */
  withdraw(change: Change<unknown>): void {
    if (!this.deletes.has(change)) this.waiting.delete(change);
    else if (this.waiting.has(change)) this.waiting.set(change, NO_CALLER);
  }

  /** Waits until all changes are on disk or a commit fails, and then gives up the remaining deletes. */
  async close(): Promise<void> {
    await Promise.allSettled([this.write(() => undefined)]);
    this.isClosed = true;
    for (const change of this.deletes.keys()) this.giveUpDelete(change, 'the service stops');
  }

  private giveUpDelete(change: Change<unknown>, reason: string): void {
    this.forgetDelete(change);
    if (this.waiting.get(change) === NO_CALLER) this.waiting.delete(change);
    this.onDeleteLost(reason);
  }

  private forgetDelete(change: Change<unknown>): void {
    this.keyCharacters -= this.deletes.get(change) ?? 0;
    this.deletes.delete(change);
  }

  private async commitWaiting(): Promise<void> {
    while (this.waiting.size > 0) {
      this.busySince = performance.now();
      await nextTurn(); // The requests of this turn of the event loop share the commit.
      const applied: AppliedChange[] = [];
      try {
        await this.file.recover();
        const transaction = new Transaction(this.file);
        this.applyWaiting(transaction, applied);
        await transaction.commit();
        for (const { change, resolve, result } of applied) {
          this.forgetDelete(change);
          resolve(result);
        }
      } catch (error) {
        // The waiting changes fail too, because the transaction may have failed before it took any.
        for (const { reject } of [...applied, ...this.waiting.values()]) reject(error);
        this.waiting.clear();
        for (const change of this.deletes.keys()) this.waiting.set(change, NO_CALLER);
        if (this.waiting.size > 0) await sleep(REPEAT_PAUSE_MS);
      }
    }
    this.busySince = undefined;
  }

  private applyWaiting(transaction: Transaction, applied: AppliedChange[]): void {
    for (const [change, resolvers] of this.waiting) {
      if (transaction.space.isTransactionFull) return;
      this.waiting.delete(change);
      try {
        applied.push({ ...resolvers, change, result: transaction.apply(change) });
      } catch (error) {
        if (this.deletes.has(change)) this.giveUpDelete(change, 'the disk is full or cannot be read');
        resolvers.reject(error);
      }
    }
  }
}
