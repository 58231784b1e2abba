import { type BigIntStats, closeSync, fchmodSync, fstatSync, openSync, statSync } from 'node:fs';
import {
  readLastCommit,
  readLockCommit,
  readMetaCommit,
  readPageBytes,
  writeLockCommit,
} from './commit-numbers.js';
import type { Environment } from './environment.js';
import { dataFile, lockFile } from './paths.js';

const PERMISSIONS = { owner: 0o700, groupAndOthers: 0o077, othersRead: 0o004 };

/** Whether the path of an open file leads to that file, to another one, or to none. */
export type Place = 'same' | 'replaced' | 'missing';

/** A file that this process has open, and the path at which a restart would look for it. */
export class OpenFile {
  readonly descriptor: number;
  private readonly opened: BigIntStats;

  constructor(
    private readonly path: string,
    flags: 'a+' | 'r+',
  ) {
    this.descriptor = openSync(path, flags);
    this.opened = statSync(path, { bigint: true });
  }

  /** Throws if the path cannot be followed, as without permission for the directory. */
  locate(): Place {
    const found = statSync(this.path, { bigint: true, throwIfNoEntry: false });
    if (!found) return 'missing';
    // An overlay file system can give a path other numbers than its descriptor, or change the numbers of
    // both. So either match counts. No other file gets these numbers while this one is open.
    const isSame = (other: BigIntStats) => found.ino === other.ino && found.dev === other.dev;
    return isSame(this.opened) || isSame(fstatSync(this.descriptor, { bigint: true })) ? 'same' : 'replaced';
  }
}

/**
 * Takes all permissions from the group and from other users, which only the owner of a file can do. Returns
 * false if every user can still read the file.
 */
export function makePrivate(descriptor: number): boolean {
  const { mode } = fstatSync(descriptor);
  try {
    if (mode & PERMISSIONS.groupAndOthers) fchmodSync(descriptor, mode & PERMISSIONS.owner);
    return true;
  } catch {
    return (mode & PERMISSIONS.othersRead) === 0;
  }
}

/**
 * The two files that LMDB has open, and the last commit that this process knows in them. Notices when another
 * program writes to them. Times, modes and links do not count, because backup tools change them.
 */
export class OpenFiles {
  readonly data: OpenFile;
  readonly lock: OpenFile;
  lastCommit: number;
  private readonly pageBytes: number;
  private dataBytes: number;
  private isCommitting = false;
  private isClosed = false;

  constructor(private readonly environment: Environment) {
    const { directory } = environment;
    this.data = new OpenFile(dataFile(directory), 'a+');
    this.lock = new OpenFile(lockFile(directory), 'r+');
    this.pageBytes = readPageBytes(this.data.descriptor);
    this.lastCommit = readLastCommit(directory);
    this.dataBytes = fstatSync(this.data.descriptor).size;
  }

  /** Returns what another program has done to the content of the files, if anything. Takes microseconds. */
  findChange(): string | undefined {
    if (this.isClosed) throw new Error('its files are closed');
    const { size } = fstatSync(this.data.descriptor);
    if (size < this.dataBytes) return 'data.mdb was truncated or overwritten';
    this.dataBytes = size;
    if (this.readMetaCommit(this.lastCommit) !== this.lastCommit) return 'data.mdb was overwritten';
    if (!this.isCommitting && this.readMetaCommit(this.lastCommit + 1) > this.lastCommit)
      return 'another process has written to data.mdb';
    return this.correctLock() ? undefined : 'lock.mdb was overwritten';
  }

  /**
   * Runs a commit of this process, and returns what another program has done meanwhile, if anything.
   *
   * @param changesRows a commit that changes nothing may get no number
   */
  async duringCommit(commit: () => Promise<void>, changesRows: boolean): Promise<string | undefined> {
    this.isCommitting = true;
    try {
      await commit();
      // An older copy with this commit on top of it differs only in the meta page of the previous commit.
      const change = this.findChange();
      if (change) return change;
      if (this.readMetaCommit(this.lastCommit + 1) === this.lastCommit + 1) this.lastCommit++;
      else if (changesRows) return 'data.mdb or lock.mdb was overwritten during a commit';
      return undefined;
    } finally {
      this.isCommitting = false;
    }
  }

  /** Close LMDB first: closing any descriptor of lock.mdb releases its locks. */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    closeSync(this.data.descriptor);
    closeSync(this.lock.descriptor);
  }

  private readMetaCommit(commit: number): number {
    return readMetaCommit(this.data.descriptor, this.pageBytes, commit);
  }

  /**
   * Corrects the number in lock.mdb, from which LMDB starts each transaction. Returns false if the file is no
   * lock any more. Each process that opens the store, such as `kask doctor`, overwrites the number with the
   * one that it has read from data.mdb a moment before. An old number would undo the commits since then.
   */
  private correctLock(): boolean {
    const commit = readLockCommit(this.lock.descriptor);
    if (commit === undefined) return false;
    if (commit === this.lastCommit || (this.isCommitting && commit === this.lastCommit + 1)) return true;
    writeLockCommit(this.lock.descriptor, this.lastCommit);
    this.environment.root.resetReadTxn();
    return true;
  }
}
