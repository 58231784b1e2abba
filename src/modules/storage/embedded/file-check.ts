import { spawnSync } from 'node:child_process';
import { closeSync, openSync, readSync, statfsSync, statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type CheckResult, fail, ok, warn } from '../../../config/check-result.js';
import { isOutdated, LMDB_MAGIC } from './commit-numbers.js';
import { dataFile, lockFile } from './paths.js';

/**
 * The position of MAGIC in the file, in bytes.
 * Internal of lmdb: this position, which Kask checks because LMDB crashes on a foreign file. Test:
 * e2e/stored-examples.e2e-spec.ts, "is read with its tables, expiry times and closed keys".
 */
const MAGIC_OFFSET = 24;
/** The magic number of LMDB and the version of its file layout, in the byte order of this machine. */
const MAGIC = Buffer.from(new Uint32Array([LMDB_MAGIC, 2]).buffer);
/** The size of an LMDB file before its first commit: two pages of at least 4 KiB. */
const MIN_FILE_BYTES = 8_192;
/**
 * The free space that the creation of the files requires. They take only a few pages; the rest is a margin.
 */
export const CREATION_BYTES = 512 * 1024;
/** The time limit for reading all rows. It leaves time for the other checks of `kask doctor`. */
export const READ_TIMEOUT_MS = 20_000;
/** The signals with which a process ends when LMDB meets a damaged or missing page. */
const CRASHES = ['SIGABRT', 'SIGBUS', 'SIGSEGV', 'SIGFPE'];
/**
 * The types of `statfs` for NFS, SMB (three), Ceph and AFS (two). Their hosts share no memory, which LMDB
 * needs for its locks.
 */
const NETWORK_FILE_SYSTEMS = [0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400, 0x5346414f, 0x6b414653];

const REPLACE_FILE =
  'stop Kask and move the file away, which ends all sessions; see docs/run/embedded-store.md#the-file-is-damaged';
const RETURN_FILE =
  'put the latest file back, or move this one away, which ends all sessions; see docs/run/embedded-store.md#the-file-is-outdated';

/** The reason with which the store refuses a write for lack of space. */
export const DISK_FULL = 'the disk of the embedded store is full';
const FREE_SPACE = 'free some space on the disk';

/** Returns the size of the store's file, which is 0 if the store has not been created. */
export function dataFileBytes(directory: string): number {
  return statSync(dataFile(directory), { throwIfNoEntry: false })?.size ?? 0;
}

/** Returns the size of a directory's disk, and the space that a process without privileges can use. */
export function measureDisk(directory: string): { totalBytes: number; freeBytes: number } {
  // Blocks are counted in `frsize`. `bsize` is the best size for a transfer, such as 1 MiB on virtiofs.
  const { blocks, bavail, frsize } = statfsSync(directory);
  return { totalBytes: blocks * frsize, freeBytes: bavail * frsize };
}

/**
 * Returns a fault on which LMDB would crash the process while it opens the store, or with which confirmed
 * writes would be lost. Throws if the directory is missing or the file is inaccessible.
 */
export function findOpeningFault(directory: string): CheckResult | undefined {
  const file = dataFile(directory);
  const bytes = dataFileBytes(directory);
  if (NETWORK_FILE_SYSTEMS.includes(statfsSync(directory).type))
    return fail(file, 'is on a network file system', 'move it to a local disk, and set embedded.path');
  const formFault = findFormFault(directory);
  if (formFault) return formFault;
  if (isOutdated(directory)) return fail(file, 'is outdated, and would undo logouts', RETURN_FILE);
  // The lock file is sparse, so its size does not show whether it has its disk space.
  const hasLock = statSync(lockFile(directory), { throwIfNoEntry: false })?.blocks;
  if ((bytes <= MIN_FILE_BYTES || !hasLock) && measureDisk(directory).freeBytes < CREATION_BYTES)
    return fail(file, 'cannot be opened, because the disk is full', FREE_SPACE);
  return undefined;
}

/** Returns a fault if data.mdb has content, but does not begin like a store. Throws if it is inaccessible. */
export function findFormFault(directory: string): CheckResult | undefined {
  const file = dataFile(directory);
  const bytes = dataFileBytes(directory);
  if (bytes > 0 && !hasMagic(file)) return fail(file, 'is not a file of this store', REPLACE_FILE);
  if (bytes > 0 && bytes < MIN_FILE_BYTES) return fail(file, 'is damaged (truncated)', REPLACE_FILE);
  return undefined;
}

/**
 * Reads all rows of an existing store, and changes none. The service may be running. A child process does the
 * reading, because LMDB crashes the process on a damaged page. Blocks for at most READ_TIMEOUT_MS.
 *
 * @param roomBytes if above 0, the check also fails if the disk is too full for a value of this size. The
 * service checks no room at its start, because it can serve reads and logouts on a full disk.
 */
export function checkRows(directory: string, roomBytes = 0): CheckResult {
  const file = dataFile(directory);
  const script = fileURLToPath(new URL('read-all-rows.js', import.meta.url));
  const { status, signal, stdout, error } = spawnSync(process.execPath, [script, directory, `${roomBytes}`], {
    encoding: 'utf8',
    timeout: READ_TIMEOUT_MS,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  if (status === 0) return ok(file, 'all rows can be read');
  if (signal && CRASHES.includes(signal)) return fail(file, `is damaged (${signal})`, REPLACE_FILE);
  if (status === null) return warn(file, `was not read to its end (${error?.message ?? signal})`);
  if (stdout === DISK_FULL) return fail(file, 'cannot grow, because the disk is full', FREE_SPACE);
  const isDamaged = /^MDB_(CORRUPTED|PAGE_NOTFOUND|BAD_TXN|INVALID|CURSOR_FULL|PROBLEM)/.test(stdout);
  return isDamaged
    ? fail(file, `is damaged (${stdout})`, REPLACE_FILE)
    : fail(file, `cannot be read (${stdout})`);
}

function hasMagic(file: string): boolean {
  const start = Buffer.alloc(MAGIC_OFFSET + MAGIC.length);
  const descriptor = openSync(file, 'r+');
  readSync(descriptor, start);
  closeSync(descriptor);
  return start.subarray(MAGIC_OFFSET).equals(MAGIC);
}
