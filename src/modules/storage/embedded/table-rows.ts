import type { Row } from '../session.store.js';
import type { StoredRow, TableReader } from '../table.store.js';
import { type Environment, openRoot, openSessions, OWN_TABLE, rowKey, rowRange } from './environment.js';
import { joinParts, readEntry } from './value-parts.js';

/** How many rows a sample examines, expired ones included. It blocks the process meanwhile. */
const SAMPLED_ROWS = 10_000;

/** Returns the row with the key record of a table. No closed key has a space. */
export function keyRecordRow(table: string): Row {
  return { table: OWN_TABLE, key: `keys of ${table}` };
}

/** Lets a command read the key records of a store that a service may be using. A damaged file crashes it. */
export async function withTableReader<T>(
  directory: string,
  use: (reader: TableReader) => Promise<T>,
): Promise<T> {
  const root = openRoot(directory, { readOnly: true });
  try {
    const environment = { directory, root, sessions: openSessions(root) };
    return await use({
      readKeyRecord: (table) => Promise.resolve(readEntry(environment, rowKey(keyRecordRow(table)))),
      sampleRows: (table, visit) => Promise.resolve(sampleTable(environment, table, visit)),
    });
  } finally {
    await root.close();
  }
}

/** Passes the first sessions of a table that have not expired to `visit`. */
export function sampleTable(
  { root, sessions }: Environment,
  table: string,
  visit: (row: StoredRow) => void,
): void {
  const range = rowRange(table);
  for (const { key, value: first, version = 0 } of sessions.getRange({
    ...range,
    limit: SAMPLED_ROWS,
    versions: true,
  })) {
    if (version <= Date.now()) continue;
    const value = joinParts(root, key, first);
    const ttlSeconds = version === Infinity ? 0 : Math.ceil((version - Date.now()) / 1000);
    visit({ key: key.toString('utf8', range.start.length), value, ttlSeconds });
  }
}
