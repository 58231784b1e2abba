import { rowKey, rowRange } from './environment.js';
import { StoreFile } from './store-file.js';
import { keyRecordRow } from './table-rows.js';
import { WriteQueue } from './write-queue.js';

/**
 * The number of sessions that are deleted in one batch, so that not all keys of a table are in memory at
 * once.
 */
const DELETE_BATCH_SIZE = 250;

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
    const remove = (key: Buffer) =>
      this.writes.write((transaction) => {
        transaction.space.reserveForDeletes(1);
        transaction.remove(key);
      });
    for (;;) {
      // Also after the last delete, the file has to be the one that the service will open.
      await this.file.recover();
      const { sessions } = this.file.environment;
      const keys = [...sessions.getKeys({ ...rowRange(table), limit: DELETE_BATCH_SIZE })];
      if (keys.length === 0) break;
      await Promise.all(keys.map(remove));
    }
    await remove(rowKey(keyRecordRow(table)));
  }

  async close(): Promise<void> {
    await this.file.close();
  }
}
