import { appendFileSync, statfsSync, statSync } from 'node:fs';
import path from 'node:path';
import { StorageError } from '../storage-error.js';
import type { Environment } from './environment.js';

const MEBIBYTE = 1024 * 1024;
/** The file does not grow into this much of the disk; on a small disk into an eighth of it. */
const KEPT_FREE_BYTES = 64 * MEBIBYTE;
const KEPT_FREE_SHARE = 1 / 8;
/** The file ends with this many zeros, so that deletes have room even if another program fills the disk. */
const TAIL_BYTES = 2 * MEBIBYTE;
/** No value may use this part of the tail. */
const DELETES_ONLY_BYTES = TAIL_BYTES / 2;
/** Closing the key of a session adds a row, and deleting a small session may not free a page. */
const CLOSING_BYTES = 256;
/** About 500 small values, which take a few milliseconds of the event loop, or four of 8 MiB. */
const MAX_TRANSACTION_BYTES = 32 * MEBIBYTE;

interface TreeStats {
  treeDepth: number;
  treeBranchPageCount: number;
  treeLeafPageCount: number;
  overflowPages: number;
}

interface FileStats extends TreeStats {
  entryCount: number;
  pageSize: number;
  lastPageNumber: number;
  root: TreeStats;
  free: TreeStats;
}

/** The state of the disk and the file before a commit. All numbers are bytes. */
interface Usage {
  page: number;
  /** The most that one write adds to the file, without its value. */
  perWrite: number;
  /** How far the pages can grow: the tail of the file and the free space of the disk. */
  room: number;
  keptFree: number;
  usedPages: number;
  freePages: number;
  /** The space for closing the keys of all sessions. */
  closing: number;
}

/**
 * Reserves disk space for one transaction. LMDB can crash the process when a write fails for lack of space, so each write has
 * to fit even if LMDB reuses no page. The file never shrinks, but LMDB usually does reuse its free pages: deletes and expiry make
 * room for new sessions on a full disk.
 */
export class DiskSpace {
  private reservedBytes = 0;
  private measured: Usage | undefined;

  constructor(private readonly environment: Environment) {}

  /** Whether further writes have to wait for the next transaction. A delete must not fail because of other writes. */
  get isTransactionFull(): boolean {
    if (this.reservedBytes === 0) return false;
    return (
      this.reservedBytes >= MAX_TRANSACTION_BYTES || this.usage.room - this.reservedBytes < DELETES_ONLY_BYTES
    );
  }

  /** Reserves space for a value and for the deletes that go with it. Throws a StorageError if the disk is full. */
  reserveForValue(valueBytes: number, deletes = 0): void {
    const bytes = this.reservedBytes + this.usage.perWrite * (1 + deletes) + valueBytes;
    if (!this.leavesRoomForDeletes(bytes, valueBytes)) throw diskFull();
    this.reservedBytes = bytes;
  }

  /** Throws a StorageError if the disk is full. */
  reserveForDeletes(count: number): void {
    const bytes = this.reservedBytes + this.usage.perWrite * count;
    if (bytes > this.usage.room) throw diskFull();
    this.reservedBytes = bytes;
  }

  /** Restores the tail of the file as far as the disk allows. No commit may run meanwhile, because LMDB writes to the tail. */
  restoreTail(): void {
    try {
      const missing = TAIL_BYTES - this.tailBytes(this.environment.sessions.getStats() as FileStats);
      if (missing > 0) appendFileSync(this.file, Buffer.alloc(missing));
    } catch {
      // The commit has succeeded, and the next transaction measures the tail that is there.
    }
  }

  private leavesRoomForDeletes(bytes: number, valueBytes: number): boolean {
    const { page, perWrite, room, keptFree, usedPages, freePages, closing } = this.usage;
    const left = room - bytes;
    if (left >= TAIL_BYTES + keptFree + closing) return true;
    // LMDB cannot reuse the pages that the latest commits have freed, and a large value needs adjacent pages. So free pages count
    // only with a margin, and the file may grow all the same.
    const spare = freePages - closing - 4 * perWrite - 2 * bytes;
    if (left >= TAIL_BYTES) return spare >= 0;
    // The file must not grow into its tail. The free pages have to suffice even if each used page ends a gap that is too short.
    const shortGaps = usedPages * Math.ceil(valueBytes / page);
    return left >= DELETES_ONLY_BYTES && spare >= TAIL_BYTES + (valueBytes > page / 2 ? shortGaps : 0);
  }

  private get usage(): Usage {
    return (this.measured ??= this.measure());
  }

  private measure(): Usage {
    const { directory, sessions } = this.environment;
    const { bavail, blocks, bsize } = statfsSync(directory);
    const file = sessions.getStats() as FileStats;
    const page = file.pageSize;
    let usedPages = 0;
    for (const tree of [file, file.root, file.free])
      usedPages += page * (tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages);
    return {
      page,
      // A write copies each page on its path through the tree, may split or merge it, and changes the list of free pages. Long
      // keys make the tree deep.
      perWrite: page * Math.max(16, 8 + 2 * file.treeDepth),
      room: bavail * bsize + Math.max(0, this.tailBytes(file)),
      keptFree: Math.min(KEPT_FREE_BYTES, blocks * bsize * KEPT_FREE_SHARE),
      usedPages,
      freePages: file.lastPageNumber * page - usedPages,
      closing: file.entryCount * CLOSING_BYTES,
    };
  }

  private tailBytes({ lastPageNumber, pageSize }: FileStats): number {
    return statSync(this.file).size - (lastPageNumber + 1) * pageSize;
  }

  private get file(): string {
    return path.join(this.environment.directory, 'data.mdb');
  }
}

export function readFreeDiskBytes(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}

function diskFull(): StorageError {
  return new StorageError('unavailable', 'the disk of the embedded store is full');
}
