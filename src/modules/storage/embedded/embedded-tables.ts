import path from 'node:path';
import type { Settings } from '../../../config/settings.js';
import { openEnvironment, rowRange } from './environment.js';
import { WriteQueue } from './write-queue.js';

/**
 * The number of sessions that are deleted in one batch, so that not all keys of a table are in memory at
 * once.
 */
const DELETE_BATCH_SIZE = 250;

/** Empties tables of the embedded store, for `kask namespace empty`. The service has to be stopped. */
export class EmbeddedTables {
  private readonly environment;
  private readonly writes;

  /** Throws a StorageError if a process uses the file. */
  constructor(settings: Settings) {
    this.environment = openEnvironment(path.resolve(settings.embedded.path));
    this.writes = new WriteQueue(this.environment);
  }

  /** Returns the size of a table, such as `1,200 sessions`. Expired sessions count until they are deleted. */
  describe(table: string): string {
    const count = this.environment.sessions.getKeysCount(rowRange(table));
    return `${count.toLocaleString('en')} sessions`;
  }

  /** Deletes all sessions of a table. */
  async empty(table: string): Promise<void> {
    const { sessions } = this.environment;
    const remove = (key: Buffer) =>
      this.writes.write((transaction) => {
        transaction.space.reserveForDeletes(1);
        transaction.remove(key);
      });
    for (;;) {
      const keys = [...sessions.getKeys({ ...rowRange(table), limit: DELETE_BATCH_SIZE })];
      if (keys.length === 0) return;
      await Promise.all(keys.map(remove));
    }
  }

  async close(): Promise<void> {
    await this.environment.root.close();
  }
}
