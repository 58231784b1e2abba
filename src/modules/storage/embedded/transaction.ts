import { setTimeout as sleep } from 'node:timers/promises';
import { DiskSpace } from './disk-space.js';
import type { Environment } from './environment.js';
import type { StoreFile } from './store-file.js';
import { countParts, type Entry, readEntry, type Write, writeEntry } from './value-parts.js';

/** How long a failed commit waits for its cause, which usually comes in the same turn of the event loop. */
const CAUSE_WAIT_MS = 100;

/** Reads and writes inside a transaction, which other changes share. */
export type Change<T> = (transaction: Transaction) => T;

/**
 * Collects the writes of one commit in memory, and gives them to LMDB as one atomic batch.
 *
 * The `transaction` method of lmdb must not be used instead. Its thread waits for a callback on the main
 * thread, while `process.exit` waits for that thread, so the process would never end. A batch needs no
 * callback. What a change reads stays true until the commit, because only one process writes to the file, and
 * WriteQueue runs one transaction at a time.
 */
export class Transaction {
  readonly space: DiskSpace;
  /** The last write of each key by the completed changes. The keys are decoded as Latin-1. */
  private readonly writes = new Map<string, Write>();
  /** The writes of the change that is running. */
  private staged: Write[] = [];
  private readonly environment: Environment;

  constructor(private readonly file: StoreFile) {
    this.environment = file.environment;
    this.space = new DiskSpace(file.environment, file.descriptor);
  }

  /** Runs a change. If the change throws, none of its writes applies. */
  apply<T>(change: Change<T>): T {
    this.staged = [];
    try {
      const result = change(this);
      for (const write of this.staged) this.writes.set(write.key.toString('latin1'), write);
      return result;
    } catch (error) {
      // After a damaged page, LMDB fails all further reads of the same read transaction.
      this.environment.root.resetReadTxn();
      throw error;
    }
  }

  /** Returns a row as the earlier changes have left it, even if it has expired. */
  getEntry(key: Buffer): Entry | undefined {
    const write = this.writes.get(key.toString('latin1'));
    return write ? write.entry : readEntry(this.environment, key);
  }

  /** Whether an earlier change has written or deleted the row. */
  hasChanged(key: Buffer): boolean {
    return this.writes.has(key.toString('latin1'));
  }

  /** A TTL of 0 means no expiry. */
  put(key: Buffer, value: Buffer, ttlSeconds: number): void {
    const version = ttlSeconds === 0 ? Infinity : Date.now() + ttlSeconds * 1000;
    this.stage({ key, entry: { value, version } });
  }

  remove(key: Buffer): void {
    this.stage({ key });
  }

  /** Resolves when all writes are on disk, in the file that a restart would open. */
  async commit(): Promise<void> {
    const { root } = this.environment;
    const writeAll = () => {
      for (const write of this.writes.values()) writeEntry(this.environment, write);
    };
    // A reader that was killed, as in an interrupted `kask doctor`, keeps LMDB from reusing pages. lmdb
    // removes such readers only every ten minutes, and each commit would enlarge the file until then.
    root.readerCheck();
    const changesRows = [...this.writes.values()].some(({ entry, oldParts }) => entry ?? oldParts > 0);
    await this.file.commit(async () => void (await root.batch(writeAll).catch(rethrowCause)), changesRows);
    // A recovery after the commit has closed the descriptor.
    if (this.file.environment === this.environment) this.space.restoreTail();
  }

  private stage(write: Omit<Write, 'oldParts'>): void {
    // Throws if the row is on a damaged page. Only this change then fails, instead of the whole commit.
    const oldParts = countParts(this.environment, write.key);
    if (oldParts > 1) this.space.reserveForFreeing(oldParts);
    this.staged.push({ ...write, oldParts });
  }
}

/**
 * Throws the cause of a failed commit. The error of lmdb says only that the commit failed, and has the cause
 * in a promise that rejects. That promise never settles after EPERM or ENOENT, because lmdb takes their
 * numbers for its own status codes.
 * Internal of lmdb: `commitError`. Test: disk.e2e-spec.ts, "answers 503 for a commit that fails".
 */
async function rethrowCause(error: Error & { commitError?: Promise<never> }): Promise<never> {
  if (!error.commitError) throw error;
  await Promise.race([error.commitError, sleep(CAUSE_WAIT_MS)]);
  throw new Error('the commit has failed, probably because it is not permitted');
}
