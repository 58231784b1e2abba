import { closeSync, mkdirSync, openSync, statSync } from 'node:fs';
import { type Database, open, type RootDatabase, type RootDatabaseOptions } from 'lmdb';
import type { CheckResult } from '../../../config/check-result.js';
import type { Row } from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { checkRows, findOpeningFault } from './file-check.js';
import { dataFile, lockFile } from './paths.js';

/**
 * The version of the format of rows and their keys, which the file stores under FORMAT_KEY. Increase it when
 * the format changes: a file whose version is not in READABLE_FORMATS is refused.
 */
const FORMAT = '6';
/** Format 5 has no values in parts (value-parts.ts). Such a file gets the new number with its first one. */
const READABLE_FORMATS = ['5', FORMAT];
const FORMAT_KEY = Buffer.from('format');

/**
 * The table of the store's own rows: the key records, and an empty row with a TTL for each key that a final
 * delete has closed. Its name is empty, so that no configured table can have the same one.
 */
export const OWN_TABLE = '';

/**
 * Options that lmdb reads in its env.cpp, but does not declare.
 * Internal of lmdb: these options. Test: environment.spec.ts, "files that only their owner can read".
 */
interface UndeclaredOptions {
  permissionsMode: number;
  noReadAhead: boolean;
  maxFreeSpaceToLoad: number;
  maxFreeSpaceToRetain: number;
}

/**
 * The length of the list of free pages at which LMDB stops loading more of it, and above which it drops the
 * list from memory after a commit. Each commit checks the whole loaded list, so lmdb's defaults of 50,000 and
 * 75,000 slow all commits once many sessions have expired. The file keeps all free pages.
 */
export const LOADED_FREE_PAGES = 500;

const BINARY = { keyEncoding: 'binary', encoding: 'binary' } as const;
const OPTIONS: RootDatabaseOptions & UndeclaredOptions = {
  ...BINARY,
  maxDbs: 1,
  // Address space, not disk or memory. A file that outgrows its map is mapped again, and the old map stays in
  // memory.
  mapSize: 64 * 1024 ** 3,
  maxFreeSpaceToLoad: LOADED_FREE_PAGES,
  maxFreeSpaceToRetain: LOADED_FREE_PAGES,
  // Adjacent rows are scattered over the file. By default, the kernel may read megabytes around each of them.
  noReadAhead: true,
  noSubdir: false, // By default, LMDB takes a directory with a dot in its name for a file.
  permissionsMode: 0o600, // The keys in the file give access to sessions.
  // By default, a commit is readable, and its promise resolves, before it is on disk.
  overlappingSync: false,
  // By default, lmdb creates a promise in each turn of the event loop. When a commit fails, its rejection is
  // unhandled and ends the process.
  eventTurnBatching: false,
};

/** An open LMDB file, which LMDB calls an environment, with its database. */
export interface Environment {
  directory: string;
  /** Has the number of the format, and the further parts of large values. */
  root: RootDatabase<Buffer, Buffer>;
  /**
   * The rows of all tables. The version of an entry is its expiry, in milliseconds since the epoch, or
   * Infinity. A large value is incomplete here: read it with `readEntry`.
   */
  sessions: Database<Buffer, Buffer>;
}

/**
 * Opens the LMDB file in a directory for this process only, and creates both if they are missing.
 *
 * @param options.wasLocked this process had the store until a moment ago, so any reader is `kask doctor`
 * @throws StorageError with a one-line reason if the file is inaccessible, in use, truncated, outdated or of
 * another format, or if the disk is too full to create it
 */
export function openEnvironment(directory: string, { wasLocked = false } = {}): Environment {
  let root: RootDatabase<Buffer, Buffer> | undefined;
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    assertNoFault(findOpeningFault(directory));
    root = openRoot(directory);
    if (isShort(root, directory)) assertNoFault(checkRows(directory));
    return lock(root, directory, wasLocked);
  } catch (error) {
    void root?.close();
    if (error instanceof StorageError) throw error;
    const reason =
      error instanceof FileRefusedError ? error.message : `cannot be opened: ${(error as Error).message}`;
    throw new StorageError(
      'unavailable',
      `the embedded store in ${directory} ${reason} (embedded.path has to name a directory on a local disk that this service may write to and no other uses)`,
      error instanceof InUseError ? { cause: error } : {},
    );
  }
}

/** Opens the LMDB file without any check, even if another process uses it. */
export function openRoot(directory: string, options: Partial<typeof OPTIONS> = {}): Environment['root'] {
  // LMDB crashes the process if it cannot open its lock file.
  closeSync(openSync(lockFile(directory), 'a+', OPTIONS.permissionsMode));
  return open<Buffer, Buffer>(directory, { ...OPTIONS, ...options });
}

export function openSessions(root: Environment['root']): Environment['sessions'] {
  return root.openDB({ name: 'sessions', useVersions: true, ...BINARY });
}

/**
 * Returns the LMDB key of a row: its table, a NUL and its key. The rows of a table are therefore adjacent.
 */
export function rowKey({ table, key }: Row): Buffer {
  return Buffer.from(`${table}\0${key}`);
}

/** Returns the range of the LMDB keys of a table; `end` is exclusive. */
export function rowRange(table: string): { start: Buffer; end: Buffer } {
  return { start: Buffer.from(`${table}\0`), end: Buffer.from(`${table}\x01`) };
}

/** Kask refuses to use the file. The message continues the sentence "the embedded store in <directory> …". */
class FileRefusedError extends Error {}

/** Another process uses the store. */
export class InUseError extends FileRefusedError {}

function assertNoFault(result: CheckResult | undefined): void {
  if (result?.verdict !== 'fail') return;
  const { what, found, fix } = result;
  throw new StorageError('unavailable', `${what} ${found}${fix ? `: ${fix}` : ''}`);
}

/**
 * Whether the file ends before its last page. It is then probably truncated, but may be intact: LMDB does not
 * write a page that a transaction has added and freed again.
 */
function isShort(root: Environment['root'], directory: string): boolean {
  // Outside a write transaction, `getStats` would register this process as a reader, which `lock` refuses.
  const { lastPageNumber, pageSize } = root.transactionSync(
    () => root.getStats() as { lastPageNumber: number; pageSize: number },
  );
  return statSync(dataFile(directory)).size < (lastPageNumber + 1) * pageSize;
}

/**
 * Opens the database of sessions, or throws if another process uses the file.
 *
 * LMDB allows several processes to write one file, but two services would be a mistake of the operator. Each
 * service registers in the file's list of readers, from which LMDB removes dead processes. Checking the list
 * and registering happen in one write transaction, so of two services that start together, one sees the
 * other. Process ids are not compared, because in two containers both may be 1.
 */
function lock(root: RootDatabase<Buffer, Buffer>, directory: string, wasLocked: boolean): Environment {
  return root.transactionSync(() => {
    if (!wasLocked) assertNoReaders(root);
    checkFormat(root);
    const sessions = openSessions(root);
    // Registers this process as a reader. This comes last, because opening a database would undo the
    // registration. The transaction ends at once, so that it keeps no old page in use.
    root.useReadTransaction().done();
    return { directory, root, sessions };
  });
}

/**
 * Throws an InUseError if LMDB's list of readers names a process.
 * Internal of lmdb: the text of `readerList`, the only place that names the processes. Test:
 * embedded-store.e2e-spec.ts, "exits with one line on standard error, and the first one continues".
 */
export function assertNoReaders(root: Environment['root']): void {
  const pids = new Set([...root.readerList().matchAll(/^\s*(\d+)\s/gm)].map(([, pid]) => pid));
  if (pids.size > 0)
    throw new InUseError(`is in use by process ${[...pids].join(', ')}: one service at a time may use it`);
}

/** Writes the number of the present format, so that a release that would misread the file refuses it. */
export function markFormat(root: Environment['root']): void {
  void root.put(FORMAT_KEY, Buffer.from(FORMAT));
}

function checkFormat(root: RootDatabase<Buffer, Buffer>): void {
  const format = root.getBinary(FORMAT_KEY)?.toString();
  if (format === undefined) markFormat(root);
  else if (!READABLE_FORMATS.includes(format))
    throw new FileRefusedError(
      `has format ${format}, and this version of the service reads formats ${READABLE_FORMATS.join(' and ')}; remove the directory to start without its sessions`,
    );
}
