import { appendFileSync, statfsSync, statSync } from 'node:fs';
import { StorageError } from '../storage-error.js';
import type { Environment } from './environment.js';
import { dataFile } from './file-check.js';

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
 * row (ADR 0023), and deleting a small session may not free a page for that row.
 */
const CLOSING_BYTES = 256;
/**
 * The reserved space at which a transaction takes no more writes, because it blocks the event loop. This
 * allows about 500 small values, which take a few milliseconds, or four values of 8 MiB.
 */
const MAX_TRANSACTION_BYTES = 32 * MEBIBYTE;

/** The numbers of one B-tree in the result of lmdb's `getStats`. */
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
  /** The disk space that new values should leave free. */
  keptFree: number;
  /** The size of the pages that contain data. */
  usedPageBytes: number;
  /** The size of the pages inside the file that LMDB may reuse. */
  freePageBytes: number;
  /** The space for closing the keys of all sessions. */
  closing: number;
}

/**
 * Reserves disk space for the writes of one transaction.
 *
 * LMDB can crash the process when a write fails for lack of space (ADR 0002). So each write first reserves
 * the most that it can add to the file, and is refused unless that fits even if LMDB reuses no page. A delete
 * needs space too, because LMDB copies each page that it changes. Deletes may use all remaining space, while
 * values have to leave a reserve, so that users can still log out when the disk is full.
 *
 * The file never shrinks, but LMDB usually reuses its free pages. So values are accepted again on a full disk
 * once deletes and expiry have freed enough pages. The disk is measured once for each instance.
 */
export class DiskSpace {
  private reservedBytes = 0;
  private measured: Usage | undefined;

  constructor(private readonly environment: Environment) {}

  /**
   * Whether further writes have to wait for the next transaction. A delete must not fail because of other
   * writes.
   */
  get isTransactionFull(): boolean {
    if (this.reservedBytes === 0) return false;
    return (
      this.reservedBytes >= MAX_TRANSACTION_BYTES || this.usage.room - this.reservedBytes < DELETES_ONLY_BYTES
    );
  }

  /**
   * Reserves space for a value and for the deletes that go with it. Throws a StorageError if the disk is
   * full.
   */
  reserveForValue(valueBytes: number, deletes = 0): void {
    const bytes = this.reservedBytes + this.usage.perWrite * (1 + deletes) + valueBytes;
    if (!this.leavesRoomForDeletes(bytes, valueBytes)) throw diskFull();
    this.reservedBytes = bytes;
  }

  /**
   * Reserves space for deleting `count` rows. Throws a StorageError if even the tail of the file is used up.
   */
  reserveForDeletes(count: number): void {
    const bytes = this.reservedBytes + this.usage.perWrite * count;
    if (bytes > this.usage.room) throw diskFull();
    this.reservedBytes = bytes;
  }

  /**
   * Restores the tail of the file as far as the disk allows. No commit may run meanwhile, because LMDB writes
   * to the tail.
   */
  restoreTail(): void {
    try {
      const missing = TAIL_BYTES - this.tailBytes(this.environment.sessions.getStats() as FileStats);
      if (missing > 0) appendFileSync(this.file, Buffer.alloc(missing));
    } catch {
      // The commit has succeeded, and the next transaction measures the tail that is there.
    }
  }

  /**
   * Whether a value may be written. The less room is left, the more free pages the file has to contain.
   *
   * @param bytes all reservations of the transaction, including the one for this value
   */
  private leavesRoomForDeletes(bytes: number, valueBytes: number): boolean {
    const { page, perWrite, room, keptFree, usedPageBytes, freePageBytes, closing } = this.usage;
    const left = room - bytes;
    if (left >= TAIL_BYTES + keptFree + closing) return true;
    // LMDB cannot reuse the pages that the latest commits have freed, and a large value needs adjacent pages.
    // So free pages count only with a margin, and the file may grow all the same.
    const spare = freePageBytes - closing - 4 * perWrite - 2 * bytes;
    if (left >= TAIL_BYTES) return spare >= 0;
    // The file must not grow into its tail, so the value has to fit into the free pages. In the worst case
    // they are fragmented: before each used page lies a run of free pages that is too short for the value.
    const shortGaps = usedPageBytes * Math.ceil(valueBytes / page);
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
    let usedPageBytes = 0;
    for (const tree of [file, file.root, file.free])
      usedPageBytes += page * (tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages);
    return {
      page,
      // A write copies each page on its path through the tree, may split or merge it, and changes the list of
      // free pages. Long keys make the tree deep.
      perWrite: page * Math.max(16, 8 + 2 * file.treeDepth),
      room: bavail * bsize + Math.max(0, this.tailBytes(file)),
      keptFree: Math.min(KEPT_FREE_BYTES, blocks * bsize * KEPT_FREE_SHARE),
      usedPageBytes,
      freePageBytes: file.lastPageNumber * page - usedPageBytes,
      closing: file.entryCount * CLOSING_BYTES,
    };
  }

  private tailBytes({ lastPageNumber, pageSize }: FileStats): number {
    return statSync(this.file).size - (lastPageNumber + 1) * pageSize;
  }

  private get file(): string {
    return dataFile(this.environment.directory);
  }
}

function diskFull(): StorageError {
  return new StorageError('unavailable', 'the disk of the embedded store is full');
}
