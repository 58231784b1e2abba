import { fork } from 'node:child_process';
import { on } from 'node:events';
import { rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import path from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import type { LmdbRow } from './lmdb-reader.js';
import { checksum, PUT, SCHEMA } from './statements.js';

/** The file of formats 5 and 6. */
export const LMDB_FILE = 'data.mdb';
const READER = new URL(`lmdb-reader${path.extname(import.meta.url)}`, import.meta.url);

/**
 * Copies the rows of LMDB_FILE in one transaction, and then removes it. Until then it is
 * unchanged, and a repeat begins anew. The caller marks the copy as complete afterwards.
 */
export async function migrate(directory: string, connection: DatabaseSync): Promise<void> {
  connection.exec(`DROP TABLE IF EXISTS entries; PRAGMA cache_size = -32000; BEGIN; ${SCHEMA}`);
  const insert = connection.prepare(PUT);
  using reader = fork(READER, [directory], { execArgv: [], serialization: 'advanced', stdio: 'ignore' });
  const askForRows = () => reader.send('rows', () => undefined);
  askForRows();
  for await (const [rows] of on(reader, 'message', { close: ['exit'] }) as AsyncIterable<
    [LmdbRow[] | string]
  >) {
    if (typeof rows === 'string') throw new Error(`${LMDB_FILE} cannot be migrated, because ${rows}`);
    if (rows.length === 0) {
      connection.exec('COMMIT; PRAGMA cache_size = -2000');
      for (const name of [LMDB_FILE, 'lock.mdb', 'last-commit'])
        rmSync(path.join(directory, name), { force: true });
      await using handle = await open(directory);
      return await handle.sync();
    }
    askForRows();
    for (const [id, value, expiresAt] of rows.filter((row) => row[2] > Date.now())) {
      const [table = '', key = ''] = id.split('\0');
      insert.run(table, key, expiresAt, checksum(key, value), value);
    }
  }
  throw new Error(
    `${LMDB_FILE} cannot be migrated, because it is damaged or inaccessible, or the disk is full`,
  );
}
