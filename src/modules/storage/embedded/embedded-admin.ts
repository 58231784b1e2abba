import { existsSync, statSync } from 'node:fs';
import path from 'node:path';
import type { Settings } from '../../../config/settings.js';
import type { StoreFindings } from '../table.store.js';
import { Database, DATABASE_FILE } from './database.js';
import { inspectStore } from './inspection.js';
import { LMDB_FILE } from './migration.js';
import { keyRecordRow, statements } from './statements.js';
import { WriteQueue } from './write-queue.js';

/** A commit has to fit into the room for deletes. */
const EMPTY_SOME = `DELETE FROM entries WHERE rowid IN
  (SELECT rowid FROM entries WHERE table_name = ? LIMIT 200) RETURNING 1`;

/**
 * Everything that commands do with the embedded store. They import no other file of this folder. The methods
 * reject with a StorageError, whose code is `in_use` while the service runs.
 */
export class EmbeddedAdmin {
  readonly directory: string;
  readonly file: string;

  constructor(private readonly settings: Settings) {
    this.directory = path.resolve(settings.embedded.path);
    this.file = path.join(this.directory, DATABASE_FILE);
  }

  /** Whether there is a store, of the present format or one that the next start migrates. */
  get hasStore(): boolean {
    const bytes = statSync(this.file, { throwIfNoEntry: false })?.size ?? 0;
    return bytes > 0 || existsSync(path.join(this.directory, LMDB_FILE));
  }

  /** Reads the whole file, which blocks the event loop. */
  async inspect(): Promise<StoreFindings> {
    using database = await Database.open(this.directory);
    database.verify();
    return await inspectStore(database, this.settings);
  }

  /** Opens the store while `use` runs. */
  async withTables<T>(
    use: (tables: { describe(table: string): string; empty(table: string): Promise<void> }) => Promise<T>,
  ): Promise<T> {
    const database = await Database.open(this.directory);
    const writes = new WriteQueue(database);
    return use({
      describe: (table) => `${database.count(table).toLocaleString('en')} sessions in ${this.directory}`,
      async empty(table) {
        while (await writes.write({ statements: [[EMPTY_SOME, table]] }));
        await writes.write({ statements: [statements.delete(keyRecordRow(table))] });
      },
    }).finally(() => writes.close());
  }
}
