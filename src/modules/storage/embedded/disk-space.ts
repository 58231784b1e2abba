import { randomBytes } from 'node:crypto';
import { statfsSync, statSync } from 'node:fs';
import { appendFile, open, rm } from 'node:fs/promises';
import path from 'node:path';
import type { Database } from './database.js';

const MIB = 1024 * 1024;
/** The space that sessions leave free, and the largest reserve. At most an eighth of the disk each. */
const SPARE_BYTES = 16 * MIB;
const PAGES = `SELECT page_count * page_size AS total, freelist_count * page_size AS free
  FROM pragma_page_count, pragma_freelist_count, pragma_page_size`;

/**
 * Keeps room for deletes, which SQLite has to write like any change. Sessions cannot fill the disk. For a
 * disk that another program fills, there is a reserve file that a delete can remove.
 */
export class DiskSpace {
  private readonly reserve: string;

  constructor(private readonly database: Database) {
    this.reserve = path.join(database.directory, 'reserve');
  }

  /** Returns how many bytes of sessions fit, and how many the reserve lacks and can get. */
  measure(): { roomBytes: number; reserveGapBytes: number } {
    const { blocks, bavail, frsize } = statfsSync(this.database.directory);
    const pages = this.database.first<{ total: number; free: number }>([PAGES])!;
    const spare = Math.min(SPARE_BYTES, (blocks * frsize) / 8);
    // New pages are in the write-ahead log first, and need their space a second time.
    const free = bavail * frsize - spare - Math.max(pages.total - sizeOf(this.database.file), 0);
    // The reserve grows with the file, in whole MiB, so that a small store stays small.
    const gap = Math.min(spare, Math.ceil((2 * pages.total) / MIB) * MIB) - sizeOf(this.reserve);
    return {
      roomBytes: Math.max(free / 2, 0) + Math.max(pages.free - MIB, 0),
      reserveGapBytes: gap > 0 && gap < free ? gap : 0,
    };
  }

  /** The bytes are random, because a file system may compress zeros. A failure leaves the gap for later. */
  async extendReserve(bytes: number): Promise<void> {
    await appendFile(this.reserve, randomBytes(bytes), { mode: 0o600 }).catch(() => undefined);
  }

  async removeReserve(): Promise<void> {
    await rm(this.reserve, { force: true });
    // Some file systems free the space only then.
    await using directory = await open(this.database.directory);
    await directory.sync();
  }
}

function sizeOf(file: string): number {
  return statSync(file, { throwIfNoEntry: false })?.size ?? 0;
}
