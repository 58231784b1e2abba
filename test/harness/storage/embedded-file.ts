import { hash } from 'node:crypto';
import { rowKey } from '../../../src/modules/storage/embedded/environment.js';
import { ExpirySweeper } from '../../../src/modules/storage/embedded/expiry-sweeper.js';
import { dataFileBytes } from '../../../src/modules/storage/embedded/file-check.js';
import { StoreFile } from '../../../src/modules/storage/embedded/store-file.js';
import { WriteQueue } from '../../../src/modules/storage/embedded/write-queue.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const TABLE = 'kask.values';
const DAY_SECONDS = 86_400;
const AT_ONCE = 500;

export interface Filling {
  count: number;
  /** The size of each value. */
  bytes: (index: number) => number;
  hasExpired?: (index: number) => boolean;
}

/** Writes to the default table of an embedded store without a service. Sweeps only on demand. */
export class EmbeddedFile {
  private readonly file;
  private readonly writes;
  private filledRows = 0;
  private expiredRows = 0;

  constructor(readonly directory = temporaryDirectory()) {
    this.file = new StoreFile(directory);
    this.writes = new WriteQueue(this.file);
  }

  get bytes(): number {
    return dataFileBytes(this.directory);
  }

  put(key: string, bytes: number, ttlSeconds = DAY_SECONDS): Promise<void> {
    return this.writes.write((transaction) => {
      transaction.space.reserveForGrowth(bytes);
      transaction.put(rowKey({ table: TABLE, key }), Buffer.alloc(bytes, 'x'), ttlSeconds);
    });
  }

  remove(key: string): Promise<void> {
    return this.writes.write((transaction) => {
      transaction.space.reserveForDeletes(1);
      transaction.remove(rowKey({ table: TABLE, key }));
    });
  }

  /** Adds sessions whose keys are as scattered as real ones, and the same in each run. */
  async fill({ count, bytes, hasExpired = () => false }: Filling): Promise<void> {
    for (let start = 0; start < count; start += AT_ONCE) {
      const indexes = Array.from({ length: Math.min(AT_ONCE, count - start) }, (_, i) => start + i);
      this.expiredRows += indexes.filter(hasExpired).length;
      const put = (i: number) => this.put(keyOf(this.filledRows++), bytes(i), hasExpired(i) ? -1 : undefined);
      await Promise.all(indexes.map(put));
    }
  }

  /** Resolves when the service's sweeper has deleted the expired sessions of `fill`. */
  async sweep(): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const keepAlive = setInterval(() => undefined, 1_000);
    const sweeper = new ExpirySweeper(this.file, (change) => this.writes.write(change), {
      onDeleted: (rows) => {
        this.expiredRows -= rows;
        if (this.expiredRows === 0) resolve();
        sweeper.recordFailedWrite(); // Grants the largest budget.
      },
      onError: reject,
    });
    await promise.finally(() => {
      sweeper.stop();
      clearInterval(keepAlive);
    });
  }

  close(): Promise<void> {
    return this.file.close();
  }
}

/** Returns the key of the session that `fill` has added at this position. */
export function keyOf(index: number): string {
  return hash('md5', String(index));
}
