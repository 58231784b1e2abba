import { existsSync } from 'node:fs';
import path from 'node:path';
import type { CheckResult } from '../../../config/check-result.js';
import { listTables } from '../../../config/namespaces/namespaces.js';
import type { Settings } from '../../../config/settings.js';
import { inspectKeys } from '../encryption/key-inspection.js';
import type { KeyFindings, TableReader } from '../table.store.js';
import { EmbeddedTables } from './embedded-tables.js';
import { openRoot, openSessions, rowKey } from './environment.js';
import { checkRows, dataFileBytes, findOpeningFault } from './file-check.js';
import { dataFile } from './paths.js';
import { keyRecordRow, sampleTable } from './table-rows.js';
import { readEntry } from './value-parts.js';

/** The size of a large session. A disk without room for it counts as full, although smaller ones may fit. */
const ROOM_BYTES = 1024 * 1024;

/** Everything that commands do with the embedded store. They import no other file of this folder. */
export class EmbeddedAdmin {
  readonly directory: string;
  readonly file: string;

  constructor(private readonly settings: Settings) {
    this.directory = path.resolve(settings.embedded.path);
    this.file = dataFile(this.directory);
  }

  get hasStore(): boolean {
    return dataFileBytes(this.directory) > 0;
  }

  /**
   * Returns whether the file can be read and has room to grow, or undefined if there is no store. Blocks the
   * event loop until the check has ended.
   */
  checkFile(): CheckResult | undefined {
    const fault = existsSync(this.directory) ? findOpeningFault(this.directory) : undefined;
    return fault ?? (this.hasStore ? checkRows(this.directory, ROOM_BYTES) : undefined);
  }

  /** Compares the key files with each table. The service may run. A damaged file crashes the caller. */
  async inspectKeys(): Promise<KeyFindings[]> {
    const { settings, directory } = this;
    const root = openRoot(directory, { readOnly: true });
    try {
      const environment = { directory, root, sessions: openSessions(root) };
      const reader: TableReader = {
        readKeyRecord: (table) => Promise.resolve(readEntry(environment, rowKey(keyRecordRow(table)))),
        sampleRows: (table, visit) => Promise.resolve(sampleTable(environment, table, visit)),
      };
      return await Promise.all(listTables(settings).map((table) => inspectKeys(settings, table, reader)));
    } finally {
      await root.close();
    }
  }

  /** Opens or creates the store while `use` runs. Rejects with a StorageError if a process uses it. */
  async withTables<T>(use: (tables: EmbeddedTables) => Promise<T>): Promise<T> {
    const tables = new EmbeddedTables(this.directory);
    try {
      return await use(tables);
    } finally {
      await tables.close();
    }
  }
}
