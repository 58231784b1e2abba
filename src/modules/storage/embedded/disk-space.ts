import { appendFileSync, fstatSync } from 'node:fs';
import { StorageError } from '../storage-error.js';
import { type Environment, LOADED_FREE_PAGES } from './environment.js';
import { DISK_FULL, measureDisk } from './file-check.js';

const MEBIBYTE = 1024 * 1024;
/**
 * Disk space that new values should leave free. On a small disk, KEPT_FREE_SHARE of its size applies instead.
 */
const KEPT_FREE_BYTES = 64 * MEBIBYTE;
const KEPT_FREE_SHARE = 1 / 8;
/**
 * Size of the tail: zeros that are appended to the file after the last page of LMDB. The tail occupies disk
 * space in advance, so that deletes have room even if another program fills the disk.
 */
const TAIL_BYTES = 2 * MEBIBYTE;
/** The part of the tail that is reserved for deletes, and that no value may use. */
const DELETES_ONLY_BYTES = TAIL_BYTES / 2;
/**
 * Space that is reserved for the logout of each stored session. A logout closes the session key by adding a
 * row (docs/change/deletes.md#final-deletes), and deleting a small session may not free a page for that row.
 */
const BYTES_PER_LOGOUT = 256;
/**
 * The reserved space at which a transaction takes no more writes, because it blocks the event loop. This
 * allows about 500 small values, which take a few milliseconds, or four values of 8 MiB.
 */
const MAX_TRANSACTION_BYTES = 32 * MEBIBYTE;
/**
 * The most pages that one write adds to the file, without its value. On each level of both trees, LMDB copies
 * a page and may split or merge it. `bookkeeping` covers the changes to the list of free pages.
 */
const PAGES_PER_WRITE = { perTreeLevel: 2, bookkeeping: 8, atLeast: 16 };
/** The most pages that a further delete in a range of rows copies: a leaf, and its share of the branches. */
const PAGES_PER_ADJACENT_DELETE = 2;
/**
 * The free pages that do not count as reusable: the space of four writes, plus twice that of the present
 * transaction. LMDB cannot reuse the pages that the latest commits have freed. The file may grow in spite of
 * this margin.
 */
const REUSE_MARGIN = { writes: 4, transactions: 2 };
/**
 * The space that a value needs, as a multiple of its size. A part fills a page of 4 KiB, and adds a key.
 * Larger pages, as on some arm64 systems, may stay half empty.
 */
const SPACE_PER_BYTE = { smallPages: 1.05, largePages: 2.2 };
const SMALL_PAGE_BYTES = 4_096;
/** The space that a deleted part needs in the list of free pages, which LMDB may write several times. */
const BYTES_PER_FREED_PART = 32;

/**
 * The numbers of one B-tree in the result of lmdb's `getStats`.
 * Internal of lmdb: the fields of that result, which its types leave out. Test:
 * embedded-session.store.spec.ts, "reuses the space of deleted sessions".
 */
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

/** The state of the disk and the file before a commit. */
interface Usage {
  pageBytes: number;
  /** The most that one write adds to the file, without its value. */
  bytesPerWrite: number;
  /** How far the pages can grow: the tail of the file and the free space of the disk. */
  roomBytes: number;
  /** The disk space that new values should leave free. */
  keptFreeBytes: number;
  /** The size of the pages inside the file that LMDB may reuse. */
  freePageBytes: number;
  /** The space for the logouts of all stored sessions. */
  logoutBytes: number;
}

/**
 * Reserves disk space for the writes of one transaction.
 *
 * LMDB can crash the process when a write fails for lack of space (ADR 0002). So each write first reserves
 * the most that it can add to the file, and is refused unless that fits even if LMDB reuses no page. A delete
 * needs space too, because LMDB copies each page that it changes. Writes that remove a session may use all
 * remaining space, while all others leave a reserve, so that users can log out when the disk is full.
 *
 * The file never shrinks, but LMDB usually reuses its free pages. So values are accepted again on a full disk
 * once deletes and expiry have freed enough pages.
 *
 * An instance measures the disk when it is created, so each transaction needs its own.
 */
export class DiskSpace {
  private reservedBytes = 0;
  private freedParts = 0;
  private readonly usage: Usage;

  /** @param descriptor appends to the open data.mdb, whose path may lead to another file by now */
  constructor(
    private readonly environment: Environment,
    private readonly descriptor: number,
  ) {
    this.usage = this.measure();
  }

  /**
   * Whether further writes have to wait for the next transaction. A delete must not fail because of other
   * writes.
   */
  get isTransactionFull(): boolean {
    if (this.reservedBytes === 0) return false;
    // LMDB lists the pages that a commit frees in one record, which later commits have to load whole.
    if (this.freedParts >= LOADED_FREE_PAGES) return true;
    const roomLeft = this.usage.roomBytes - this.reservedBytes;
    return this.reservedBytes >= MAX_TRANSACTION_BYTES || roomLeft < DELETES_ONLY_BYTES;
  }

  /**
   * Reserves space for a write that adds a value or a row, and for the deletes that go with it. Throws a
   * StorageError if the disk is full.
   */
  reserveForGrowth(valueBytes: number, deletes = 0): void {
    const { smallPages, largePages } = SPACE_PER_BYTE;
    const storedBytes = valueBytes * (this.usage.pageBytes > SMALL_PAGE_BYTES ? largePages : smallPages);
    const bytes = this.reservedBytes + this.usage.bytesPerWrite * (1 + deletes) + storedBytes;
    if (!this.leavesRoomForDeletes(bytes)) throw diskFull();
    this.reservedBytes = bytes;
  }

  /**
   * Reserves space for deleting `count` rows. Throws a StorageError if even the tail of the file is used up.
   */
  reserveForDeletes(count: number): void {
    this.reserveFromAllRoom(this.usage.bytesPerWrite * count);
  }

  /** Reserves space for deleting the row after the last deleted one. Throws like `reserveForDeletes`. */
  reserveForAdjacentDelete(): void {
    this.reserveFromAllRoom(this.usage.pageBytes * PAGES_PER_ADJACENT_DELETE);
  }

  /** Reserves further space for deleting or replacing a value in parts. Throws like `reserveForDeletes`. */
  reserveForFreeing(parts: number): void {
    this.reserveFromAllRoom(parts * BYTES_PER_FREED_PART);
    this.freedParts += parts;
  }

  /**
   * Restores the tail of the file as far as the disk allows. No commit may run meanwhile, because LMDB writes
   * to the tail.
   */
  restoreTail(): void {
    try {
      const missing = TAIL_BYTES - this.tailBytes(this.environment.sessions.getStats() as FileStats);
      if (missing > 0) appendFileSync(this.descriptor, Buffer.alloc(missing));
    } catch {
      // The commit has succeeded, and the next transaction measures the tail that is there.
    }
  }

  private reserveFromAllRoom(bytes: number): void {
    if (this.reservedBytes + bytes > this.usage.roomBytes) throw diskFull();
    this.reservedBytes += bytes;
  }

  /**
   * Whether a value may be written. The less room the transaction leaves on the disk, the more free pages the
   * file has to contain:
   * - Room for the full reserve (the tail, the space that is kept free, and all logouts): no free pages.
   * - Room for the tail: free pages for all logouts, and for REUSE_MARGIN.
   * - Room only for the part of the tail that belongs to deletes: further free pages that stand in for the
   *   tail.
   *
   * @param transactionBytes all reservations of the transaction, including the one for this value
   */
  private leavesRoomForDeletes(transactionBytes: number): boolean {
    const { bytesPerWrite, roomBytes, keptFreeBytes, freePageBytes, logoutBytes } = this.usage;
    const roomLeft = roomBytes - transactionBytes;
    const leavesFullReserve = roomLeft >= TAIL_BYTES + keptFreeBytes + logoutBytes;
    if (leavesFullReserve) return true;

    const marginBytes = REUSE_MARGIN.writes * bytesPerWrite + REUSE_MARGIN.transactions * transactionBytes;
    const sparePageBytes = freePageBytes - logoutBytes - marginBytes;
    const leavesTail = roomLeft >= TAIL_BYTES;
    if (leavesTail) return sparePageBytes >= 0;

    return sparePageBytes >= TAIL_BYTES && roomLeft >= DELETES_ONLY_BYTES;
  }

  private measure(): Usage {
    const { directory, sessions } = this.environment;
    const disk = measureDisk(directory);
    const file = sessions.getStats() as FileStats;
    const pageBytes = file.pageSize;
    const usedPages = countPages(file) + countPages(file.root) + countPages(file.free);
    const treeLevels = file.treeDepth + file.root.treeDepth;
    const { perTreeLevel, bookkeeping, atLeast } = PAGES_PER_WRITE;
    return {
      pageBytes,
      bytesPerWrite: pageBytes * Math.max(atLeast, bookkeeping + perTreeLevel * treeLevels),
      roomBytes: disk.freeBytes + Math.max(0, this.tailBytes(file)),
      keptFreeBytes: Math.min(KEPT_FREE_BYTES, disk.totalBytes * KEPT_FREE_SHARE),
      freePageBytes: (file.lastPageNumber - usedPages) * pageBytes,
      logoutBytes: file.entryCount * BYTES_PER_LOGOUT,
    };
  }

  private tailBytes({ lastPageNumber, pageSize }: FileStats): number {
    return fstatSync(this.descriptor).size - (lastPageNumber + 1) * pageSize;
  }
}

function countPages(tree: TreeStats): number {
  return tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages;
}

function diskFull(): StorageError {
  return new StorageError('unavailable', DISK_FULL);
}
