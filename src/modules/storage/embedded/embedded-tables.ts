import { rowKey, rowRange } from './environment.js';
import { StoreFile } from './store-file.js';
import { keyRecordRow } from './table-rows.js';
import type { Transaction } from './transaction.js';
import { WriteQueue } from './write-queue.js';

/**
 * The most sessions that one commit deletes. More would free more pages than LOADED_FREE_PAGES, which slows
 * the commits that reuse them.
 */
const DELETE_BATCH_SIZE = 1_000;

/** Empties tables of the embedded store, for `kask namespace empty`. The service has to be stopped. */
export class EmbeddedTables {
  private readonly file;
  private readonly writes;

  /** Throws a StorageError if a process uses the file. */
  constructor(directory: string) {
    this.file = new StoreFile(directory);
    this.writes = new WriteQueue(this.file);
  }

  /** Returns a text such as `1,200 sessions in /srv/data`. Expired sessions count until they are deleted. */
  describe(table: string): string {
    const count = this.file.environment.sessions.getKeysCount(rowRange(table));
    return `${count.toLocaleString('en')} sessions in ${this.file.directory}`;
  }

  /** Deletes all sessions of a table, and then its key record. */
  async empty(table: string): Promise<void> {
    while ((await this.writes.write((transaction) => this.removeFirstRows(table, transaction))) > 0);
    await this.writes.write((transaction) => {
      transaction.space.reserveForDeletes(1);
      transaction.remove(rowKey(keyRecordRow(table)));
    });
  }

  async close(): Promise<void> {
    await this.file.close();
  }

  /** Removes as many rows as fit in the transaction, and returns their number. */
  private removeFirstRows(table: string, transaction: Transaction): number {
    const { space } = transaction;
    let rows = 0;
    space.reserveForDeletes(2); // The paths to both ends of the range.
    for (const key of this.file.environment.sessions.getKeys(rowRange(table))) {
      space.reserveForAdjacentDelete();
      transaction.remove(key);
      if (++rows === DELETE_BATCH_SIZE || space.isTransactionFull) break;
    }
    return rows;
  }
}
