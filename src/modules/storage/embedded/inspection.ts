import { type CheckResult, fail, ok } from '../../../config/check-result.js';
import { listTables } from '../../../config/namespaces/namespaces.js';
import type { Settings } from '../../../config/settings.js';
import { ROW_PREFIX } from '../encryption/encrypted-row.js';
import { inspectKeys } from '../encryption/key-inspection.js';
import type { StoreFindings, TableReader } from '../table.store.js';
import type { Database } from './database.js';
import { DAMAGED } from './sqlite-errors.js';
import { keyRecordRow } from './statements.js';

/** The size of a large session. A disk without room for it counts as full, although smaller ones may fit. */
const ROOM_BYTES = 1024 * 1024;
/** Takes rows from before, among and after the encrypted ones. A sample blocks the process. */
const SAMPLE = ['key < ?2', `key BETWEEN ?2 AND ?2 || '~'`, `key > ?2 || '~'`].map(
  (range) => `SELECT * FROM entries WHERE table_name = ?1 AND ${range} AND expires_at > ?3 LIMIT 3000`,
);

export function tableReaderOf(database: Database): TableReader {
  return {
    readKeyRecord: (table) => Promise.try(() => database.read(keyRecordRow(table))),
    sampleRows: (table, visit) =>
      Promise.try(() => SAMPLE.forEach((sql) => database.scan([sql, table, ROW_PREFIX, Date.now()], visit))),
  };
}

/** Returns what is known about the file, and compares the key files with each table. */
export async function inspectStore(database: Database, settings: Settings): Promise<StoreFindings> {
  const reader = tableReaderOf(database);
  const keys = await Promise.all(listTables(settings).map((table) => inspectKeys(settings, table, reader)));
  return { file: checkFile(database), keys };
}

function checkFile(database: Database): CheckResult {
  if (database.isDamaged) return fail(database.file, DAMAGED);
  if (database.measureSpace().roomBytes >= ROOM_BYTES) return ok(database.file, 'no damage found');
  return fail(database.file, 'cannot grow, because the disk is full', 'free some space on the disk');
}
