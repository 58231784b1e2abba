import type { Row } from '../session.store.js';
import type { StoredRow } from '../table.store.js';
import { type Environment, OWN_TABLE, rowRange } from './environment.js';
import { joinParts } from './value-parts.js';

/** How many rows a sample examines, expired ones included. It blocks the process meanwhile. */
const SAMPLED_ROWS = 10_000;

/** Returns the row with the key record of a table. No closed key has a space. */
export function keyRecordRow(table: string): Row {
  return { table: OWN_TABLE, key: `keys of ${table}` };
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
