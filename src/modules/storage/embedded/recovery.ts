import { rmSync } from 'node:fs';
import { mkdir, open, rename } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readLastCommit } from './commit-numbers.js';
import { assertNoReaders, type Environment, InUseError, openEnvironment, openRoot } from './environment.js';
import { CREATION_BYTES, DISK_FULL, findFormFault, measureDisk, READ_TIMEOUT_MS } from './file-check.js';
import { makePrivate } from './open-files.js';
import { dataFile } from './paths.js';

/** The name under which the file is kept that another program has put in the place of data.mdb. */
export const SET_ASIDE = 'data.mdb.replaced';
/** The directory of temporary files. It is private, because LMDB creates a copy with a mode that is not. */
const SCRATCH = 'data.mdb.recovery';
const RETRY_MS = 500;
/** How long another process may keep the store, which is a little longer than `kask doctor` reads. */
const MAX_WAIT_MS = READ_TIMEOUT_MS + 5_000;

interface ReplaceOptions {
  /** Whether this process has the lock.mdb of the directory, so that no other service can be using it. */
  hasLock: boolean;
  /** Whether the present data.mdb is kept as SET_ASIDE. */
  setsAside: boolean;
}

/**
 * Replaces the directory's data.mdb with a private copy of the file that LMDB has open, which may have no
 * name any more. No commit may run meanwhile, and the caller has to open the store again.
 *
 * Throws if the disk has no room for the copy, and an InUseError if another process uses the directory.
 */
export async function replaceWithOwnCopy(environment: Environment, options: ReplaceOptions): Promise<void> {
  const { directory, root } = environment;
  const { lastPageNumber, pageSize } = root.getStats() as { lastPageNumber: number; pageSize: number };
  if (measureDisk(directory).freeBytes < (lastPageNumber + 1) * pageSize + CREATION_BYTES)
    throw new Error(DISK_FULL);
  const scratch = path.join(directory, SCRATCH);
  try {
    await mkdir(scratch, { mode: 0o700 });
    await root.backup(scratch, false);
    await syncPrivately(dataFile(scratch));
    // No service uses a file that is not a store, and LMDB would crash on it.
    if (!options.hasLock && readOtherCommit(directory) !== undefined) await assertUnused(directory);
    if (options.setsAside) {
      await syncPrivately(dataFile(directory)).catch(() => undefined); // This process may not read it.
      await rename(dataFile(directory), path.join(directory, SET_ASIDE));
    }
    await rename(dataFile(scratch), dataFile(directory));
    const handle = await open(directory);
    await handle.sync().finally(() => handle.close());
  } finally {
    removeScratch(directory);
  }
}

/** Returns the last commit of the file that has replaced data.mdb, or undefined if Kask cannot open it. */
export function readOtherCommit(directory: string): number | undefined {
  try {
    return findFormFault(directory) ? undefined : readLastCommit(directory) || undefined;
  } catch {
    return undefined;
  }
}

/**
 * Opens the store that this process has just closed. Waits while another process only reads it, as
 * `kask doctor` does. Throws like `openEnvironment`, and if another process writes to the store.
 */
export async function openWhenFree(
  directory: string,
  { wasLocked, lastCommit }: { wasLocked: boolean; lastCommit: number },
): Promise<Environment> {
  const deadline = performance.now() + MAX_WAIT_MS;
  for (;;) {
    if (readLastCommit(directory) !== lastCommit)
      throw new Error('another process has changed data.mdb while this one had no lock');
    try {
      return openEnvironment(directory, { wasLocked });
    } catch (error) {
      if (!((error as Error).cause instanceof InUseError) || performance.now() > deadline) throw error;
    }
    await sleep(RETRY_MS);
  }
}

/** Removes the temporary files, which a killed process may have left. */
export function removeScratch(directory: string): void {
  rmSync(path.join(directory, SCRATCH), { recursive: true, force: true });
}

async function assertUnused(directory: string): Promise<void> {
  const root = openRoot(directory);
  try {
    assertNoReaders(root);
  } finally {
    await root.close();
  }
}

async function syncPrivately(file: string): Promise<void> {
  const handle = await open(file);
  makePrivate(handle.fd);
  await handle.sync().finally(() => handle.close());
}
