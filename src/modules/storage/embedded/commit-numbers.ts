// LMDB numbers its commits. data.mdb begins with two meta pages, which take turns in describing the latest
// commit, and lock.mdb repeats its number. Kask reads these numbers from the files, because LMDB would crash
// on a truncated file, and resets the number in lock.mdb when it opens a store.
import {
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import path from 'node:path';
import { dataFile, lockFile } from './paths.js';

/**
 * Positions in bytes, from `MDB_meta` and `MDB_txbody` in mdb.c.
 * Internal of lmdb: the layout of both files. Test: store-file.spec.ts, "undoes no logout in a read or a
 * write".
 */
const META_PAGE = { pageBytes: 48, commit: 152 };
const LOCK = { magic: 0, commit: 8 };
export const LMDB_MAGIC = 0xbeefc0de;

/** The file in which a process records its last commit when data.mdb may lack that commit. */
const RECORD = 'last-commit';

const uint64 = new BigUint64Array(1);
const uint32 = new Uint32Array(1);

export function readPageBytes(data: number): number {
  return readNumber(data, META_PAGE.pageBytes, uint32);
}

/** Returns the number in the meta page to which LMDB writes `commit`, or 0 if the file ends before it. */
export function readMetaCommit(data: number, pageBytes: number, commit: number): number {
  return readNumber(data, (commit % 2) * pageBytes + META_PAGE.commit, uint64);
}

/** Returns the number of the last commit in lock.mdb, or undefined if the file is no lock of LMDB. */
export function readLockCommit(lock: number): number | undefined {
  const isLock = readNumber(lock, LOCK.magic, uint32) === LMDB_MAGIC;
  return isLock ? readNumber(lock, LOCK.commit, uint64) : undefined;
}

export function writeLockCommit(lock: number, commit: number): void {
  writeSync(lock, BigUint64Array.of(BigInt(commit)), 0, uint64.byteLength, LOCK.commit);
}

/** Returns the number of the last commit in the directory's data.mdb, or 0 if the file is missing. */
export function readLastCommit(directory: string): number {
  return readFrom(dataFile(directory), (data) => {
    const pageBytes = readPageBytes(data);
    return Math.max(readMetaCommit(data, pageBytes, 0), readMetaCommit(data, pageBytes, 1));
  });
}

/**
 * Whether data.mdb lacks a commit that has been made in its directory. A process that has the store open must
 * not call this: closing any descriptor of lock.mdb releases the locks of LMDB.
 */
export function isOutdated(directory: string): boolean {
  // A running service writes data.mdb first, so that file is read last.
  const locked = readFrom(lockFile(directory), (lock) => readLockCommit(lock) ?? 0);
  const recorded = readFrom(path.join(directory, RECORD), (file) => Number(readFileSync(file, 'utf8')) || 0);
  return existsSync(dataFile(directory)) && readLastCommit(directory) < Math.max(locked, recorded);
}

/** Makes `isOutdated` true for a file without this commit, even if lock.mdb is an old copy too. */
export function recordCommit(directory: string, commit: number): void {
  try {
    writeFileSync(path.join(directory, RECORD), `${commit}\n`, { mode: 0o600, flush: true });
  } catch {
    // On a full or failing disk, only lock.mdb has the number. The caller logs what has happened.
  }
}

export function forgetRecordedCommit(directory: string): void {
  rmSync(path.join(directory, RECORD), { force: true });
}

function readFrom(file: string, read: (descriptor: number) => number): number {
  if (!existsSync(file)) return 0;
  const descriptor = openSync(file, 'r');
  try {
    return read(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

function readNumber(descriptor: number, position: number, into: Uint32Array | BigUint64Array): number {
  return readSync(descriptor, into, 0, into.byteLength, position) === into.byteLength ? Number(into[0]) : 0;
}
