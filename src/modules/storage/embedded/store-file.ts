import { accessSync, constants } from 'node:fs';
import { StorageError } from '../storage-error.js';
import { forgetRecordedCommit, recordCommit } from './commit-numbers.js';
import { type Environment, InUseError, openEnvironment } from './environment.js';
import { findOpeningFault } from './file-check.js';
import { makePrivate, OpenFiles } from './open-files.js';
import { dataFile } from './paths.js';
import { openWhenFree, readOtherCommit, removeScratch, replaceWithOwnCopy, SET_ASIDE } from './recovery.js';

/** How long data.mdb may be missing. A program that replaces the file may remove it first. */
const MAX_MISSING_MS = 10_000;

export interface StoreFileEvents {
  /** The store is in order again, after another program has changed its files. */
  onRecovered?: (reason: string) => void;
  /** Every user can read data.mdb, and Kask cannot change that. Without this listener, Kask does not try. */
  onExposed?: (reason: string) => void;
  /** The store cannot be used any more, and all further calls throw. Called only once. */
  onLost?: (reason: string) => void;
}

/**
 * The open store, kept equal to the store that a restart would open. Source: ADR 0002.
 *
 * LMDB works on its descriptors, whatever happens to the files. So each commit is checked before it starts,
 * and again before it is confirmed:
 * - If data.mdb was replaced, this process still has the true sessions, and writes them back.
 * - If lock.mdb was removed or replaced, the store is opened again, unless another process has it by now.
 * - If data.mdb is missing, commits fail, and the store is lost after MAX_MISSING_MS. The sessions are not
 *   written back, because an operator may have removed the file to end them.
 * - If a file was overwritten in place, the true sessions are gone, and the store is lost at once.
 */
export class StoreFile {
  /** Is replaced by a recovery, so callers must not keep it. */
  environment: Environment;
  private files: OpenFiles;
  private hasFailedCommit = false;
  private needsPrivateCopy: boolean;
  /** Since when data.mdb is missing, by `performance.now()`. */
  private missingSince: number | undefined;
  /** Why the store cannot be used any more. */
  private end: StorageError | undefined;

  /** Throws like `openEnvironment`. */
  constructor(
    readonly directory: string,
    private readonly events: StoreFileEvents = {},
  ) {
    this.environment = openEnvironment(directory);
    this.files = new OpenFiles(this.environment);
    forgetRecordedCommit(directory);
    removeScratch(directory);
    this.needsPrivateCopy = !this.makePrivate() && events.onExposed !== undefined;
  }

  /** A descriptor of data.mdb that appends. */
  get descriptor(): number {
    return this.files.data.descriptor;
  }

  /** Whether `recover` has nothing to do. */
  get isInPlace(): boolean {
    const { data, lock } = this.files;
    try {
      if (this.needsPrivateCopy || this.missingSince !== undefined) return false;
      return data.locate() === 'same' && lock.locate() === 'same';
    } catch {
      return false; // `recover` reports the error.
    }
  }

  /** Whether only a commit can show that the file takes writes, as after an error or on a read-only disk. */
  get mayRefuseWrites(): boolean {
    try {
      accessSync(dataFile(this.directory), constants.W_OK);
      return this.hasFailedCommit;
    } catch {
      return true;
    }
  }

  /** Returns false if every user can still read data.mdb. Throws like `assertUnchanged`. */
  makePrivate(): boolean {
    this.assertUnchanged();
    makePrivate(this.files.lock.descriptor);
    return makePrivate(this.descriptor);
  }

  /** Throws a StorageError if reads could return what this process has not written. */
  assertUnchanged(): void {
    if (this.end) throw this.end;
    let change;
    try {
      change = this.files.findChange();
    } catch (cause) {
      throw new StorageError('unavailable', `the embedded store cannot read: ${(cause as Error).message}`);
    }
    if (change) throw this.lose(change, this.files.lastCommit);
  }

  /** Resolves when a restart would open the files that are open. No commit may run meanwhile. */
  async recover(): Promise<void> {
    this.assertUnchanged();
    if (this.isInPlace) return;
    const place = this.files.data.locate();
    if (place === 'missing') throw this.reportMissing();
    this.missingSince = undefined;
    if (place === 'replaced') await this.writeBack();
    else if (this.files.lock.locate() !== 'same') await this.lockAgain();
    else if (this.needsPrivateCopy) await this.copyPrivately();
  }

  /** Runs a commit, and resolves when a restart would find its writes. Call `recover` before preparing it. */
  async commit(commit: () => Promise<void>, changesRows: boolean): Promise<void> {
    const { files } = this;
    this.assertUnchanged(); // Preparing the commit has taken time.
    const change = await files.duringCommit(commit, changesRows).catch((error: unknown) => {
      this.hasFailedCommit = true;
      throw error;
    });
    // The commit may have given an older copy the right number, so a restart has to refuse that number too.
    if (change) throw this.lose(change, files.lastCommit + 1);
    if (changesRows) this.hasFailedCommit = false;
    if (!this.isInPlace) await this.recover();
  }

  /**
   * Gives up the store, and returns the error for the callers.
   *
   * @param requiredCommit a restart refuses a data.mdb without this commit
   */
  lose(reason: string, requiredCommit?: number): StorageError {
    if (requiredCommit !== undefined) recordCommit(this.directory, requiredCommit);
    if (this.end) return this.end;
    this.end = new StorageError('unavailable', `the embedded store cannot be used: ${reason}`);
    this.events.onLost?.(reason);
    return this.end;
  }

  async close(): Promise<void> {
    this.end ??= new StorageError('unavailable', 'the embedded store is closed');
    await this.environment.root.close();
    this.files.close();
  }

  private reportMissing(): StorageError {
    const reason = 'data.mdb or its directory was removed or renamed';
    this.missingSince ??= performance.now();
    return performance.now() - this.missingSince > MAX_MISSING_MS ? this.lose(reason) : cannotWrite(reason);
  }

  private async writeBack(): Promise<void> {
    const { directory, files } = this;
    // Another service, or `kask namespace empty`, has continued with the new file.
    if ((readOtherCommit(directory) ?? 0) > files.lastCommit)
      throw this.lose('data.mdb was replaced by a newer store');
    recordCommit(directory, files.lastCommit);
    const hasLock = files.lock.locate() === 'same';
    await replaceWithOwnCopy(this.environment, { hasLock, setsAside: true }).catch((cause: unknown) => {
      if (!(cause instanceof InUseError))
        throw cannotWrite('data.mdb was replaced, and the sessions cannot be written back', cause);
      // The other process confirms writes to its file, so that file has to stay, and to open again.
      forgetRecordedCommit(directory);
      throw this.lose('data.mdb was replaced, and another process uses the new file');
    });
    await this.reopen({ wasLocked: hasLock });
    this.events.onRecovered?.(
      `data.mdb was replaced; the sessions are written back, and the other file is kept as ${SET_ASIDE}`,
    );
  }

  private async lockAgain(): Promise<void> {
    // The open store can still serve reads, as on a disk that is too full for a new lock.
    const fault = findOpeningFault(this.directory);
    if (fault) throw cannotWrite(`lock.mdb was removed or replaced, and data.mdb ${fault.found}`);
    await this.reopen({ wasLocked: false });
    this.events.onRecovered?.('lock.mdb was removed or replaced; the store is locked again');
  }

  /** Replaces a file of another owner, whose mode this process cannot change. */
  private async copyPrivately(): Promise<void> {
    this.needsPrivateCopy = false;
    try {
      await replaceWithOwnCopy(this.environment, { hasLock: true, setsAside: false });
    } catch (error) {
      this.events.onExposed?.((error as Error).message);
      return this.recover();
    }
    await this.reopen({ wasLocked: true });
  }

  private async reopen(options: { wasLocked: boolean }): Promise<void> {
    const { lastCommit } = this.files;
    this.assertUnchanged();
    await this.environment.root.close();
    this.files.close();
    try {
      const environment = await openWhenFree(this.directory, { ...options, lastCommit });
      this.files = new OpenFiles(environment);
      this.environment = environment;
    } catch (error) {
      throw this.lose((error as Error).message);
    }
    forgetRecordedCommit(this.directory);
    this.makePrivate();
  }
}

/** Clients get the reason, so only the log gets the message of the cause, which can name paths. */
function cannotWrite(reason: string, cause?: unknown): StorageError {
  const detail = (cause as Error | undefined)?.message;
  return new StorageError('unavailable', `the embedded store cannot write: ${reason}`, { detail });
}
