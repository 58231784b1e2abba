import { types } from 'cassandra-driver';
import { parseTable, qualified, type Statement } from './statements.js';

/** The statements for the metadata table. Their names are labels of metrics. */
export const METADATA_STATEMENT_NAMES = ['listItems', 'setItem', 'deleteItem'] as const;
export type MetadataStatements = Record<(typeof METADATA_STATEMENT_NAMES)[number], Statement>;

/**
 * Declares the statements for the metadata table, which is given as `keyspace.table`. They keep the three
 * rules in statements.ts. All run at LOCAL_QUORUM, so they need no other datacenter.
 */
export function metadataStatements(table: string): MetadataStatements {
  const name = qualified(parseTable(table));
  const consistency = types.consistencies.localQuorum;
  return {
    listItems: {
      name: 'listItems',
      cql: `SELECT key, item, value, TTL(value) AS ttl FROM ${name} WHERE key = ?`,
      consistency,
      columns: ['key', 'item', 'value', 'ttl'],
    },
    setItem: {
      name: 'setItem',
      cql: `INSERT INTO ${name} (key, item, value) VALUES (?, ?, ?) USING TTL ?`,
      consistency,
    },
    deleteItem: { name: 'deleteItem', cql: `DELETE FROM ${name} WHERE key = ? AND item = ?`, consistency },
  };
}
