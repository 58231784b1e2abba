// Keeps room for deletes, which SQLite has to write like any change. Sessions cannot fill the disk. For a
// disk that another program fills, there is a reserve file, which a delete can remove.
import { randomBytes } from 'node:crypto';
import { statfsSync, statSync } from 'node:fs';
import { appendFile, open, rm } from 'node:fs/promises';
import path from 'node:path';

export interface Space {
  /** The free space of the disk beyond the spare one. Negative if the disk is full. */
  freeBytes: number;
  /** How much the sessions may grow. */
  roomBytes: number;
  /** How much the reserve should grow. */
  gapBytes: number;
}

const MIB = 1024 * 1024;
/** The space that sessions leave free, and the largest reserve. Each is at most an eighth of the disk. */
const SPARE_BYTES = 16 * MIB;
const reserveOf = (directory: string): string => path.join(directory, 'reserve');
const sizeOf = (file: string): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0;

/** @param pages the bytes of all pages of the file, and of the unused ones */
export function measureSpace(file: string, pages: { total: number; free: number }): Space {
  const { blocks, bavail, frsize } = statfsSync(path.dirname(file));
  const spare = Math.min(SPARE_BYTES, Math.floor((blocks * frsize) / 8));
  // New pages are in the write-ahead log first, and need their space a second time.
  const free = bavail * frsize - spare - Math.max(pages.total - sizeOf(file), 0);
  // The reserve grows with the file, so that a small store stays small.
  const gap =
    Math.min(spare, Math.ceil((2 * pages.total) / MIB) * MIB) - sizeOf(reserveOf(path.dirname(file)));
  // Some unused pages are left for deletes too.
  const roomBytes = Math.max(free / 2, 0) + Math.max(pages.free - MIB / 2, 0);
  return { freeBytes: free, roomBytes, gapBytes: gap < free ? gap : 0 };
}

/** The bytes are random, because a file system may compress zeros. A failure leaves the gap for later. */
export async function extendReserve(directory: string, bytes: number): Promise<void> {
  await appendFile(reserveOf(directory), randomBytes(bytes), { mode: 0o600 }).catch(() => undefined);
}

export async function removeReserve(directory: string): Promise<void> {
  await rm(reserveOf(directory), { force: true });
  await syncDirectory(directory).catch(() => undefined); // Some file systems free the space only then.
}

export async function syncDirectory(directory: string): Promise<void> {
  await using handle = await open(directory);
  await handle.sync();
}
