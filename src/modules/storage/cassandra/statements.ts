import { types } from 'cassandra-driver';
import { countTemporaryBytes } from '../../../http/temporary-buffers.js';
import type { Row, Session } from '../session-store.js';
import type { Columns, CqlRequest, Statement } from './cql/statement.js';

export const STATEMENT_NAMES = [
  'get',
  'getWritten',
  'getWriteTime',
  'set',
  'delete',
  'deleteLocally',
  'deleteAtOne',
] as const;
export type StatementName = (typeof STATEMENT_NAMES)[number];
export type ConditionalName =
  'getSerial' | 'updateIfEqual' | 'updateIfNotEqual' | 'deleteIfEqual' | 'deleteIfNotEqual';

/** One execution of a statement for a row. */
export interface StatementRequest extends Pick<CqlRequest, 'timestamp' | 'observer'> {
  readonly statement: StatementName;
  readonly row: Row;
  /** For `set`, the value and its TTL in seconds; 0 means no expiry, whatever the default of the table. */
  readonly values?: readonly [value: Buffer, ttlSeconds: number];
}

/** The columns that a statement selects. */
export interface SessionRow extends Partial<Session> {
  /** Microseconds since the epoch. */
  readonly writtenAt?: number;
}

/** The statements for a table. */
export type TableStatements = Readonly<Record<StatementName | ConditionalName, Statement<SessionRow>>>;
type Template = Omit<Statement<SessionRow>, 'name' | 'keyspace'>;

export function statementsFor(table: string): TableStatements {
  const { keyspace } = parseTable(table);
  const templates = { ...sessionStatements(table), ...conditionalStatements(table) };
  const statements = Object.entries(templates).map(([name, template]) => [
    name,
    { name, keyspace, ...template },
  ]);
  return Object.fromEntries(statements) as TableStatements;
}

/**
 * The consistency levels are constants of the design (ADR 0003):
 * - Reads and writes at LOCAL_QUORUM share at least one replica in the local datacenter, so a user reads what they wrote.
 * - Deletes at EACH_QUORUM take effect in every datacenter before the logout is answered. Cassandra refuses them while a
 *   datacenter has no quorum. The same delete at LOCAL_QUORUM or ONE then still goes to every replica that is up.
 *
 * The TTL is a bound value. In the text, each TTL would need a prepared statement of its own.
 */
function sessionStatements(table: string): Record<StatementName, Template> {
  const name = qualified(parseTable(table));
  const { one, localQuorum, eachQuorum } = types.consistencies;
  const remove = `DELETE FROM ${name} WHERE key = ?`;
  return {
    get: {
      cql: `SELECT value, TTL(value) FROM ${name} WHERE key = ?`,
      consistency: localQuorum,
      readRow: readSession,
    },
    getWritten: {
      cql: `SELECT value, TTL(value), WRITETIME(value) FROM ${name} WHERE key = ?`,
      consistency: localQuorum,
      readRow: (columns) => {
        const session = readSession(columns);
        return session && { ...session, writtenAt: columns.bigint() };
      },
    },
    getWriteTime: {
      cql: `SELECT WRITETIME(value) FROM ${name} WHERE key = ?`,
      consistency: localQuorum,
      readRow: (columns) => ({ writtenAt: columns.bigint() }),
    },
    set: { cql: `INSERT INTO ${name} (key, value) VALUES (?, ?) USING TTL ?`, consistency: localQuorum },
    delete: { cql: remove, consistency: eachQuorum },
    deleteLocally: { cql: remove, consistency: localQuorum },
    deleteAtOne: { cql: remove, consistency: one },
  };
}

function readSession(columns: Columns): SessionRow | undefined {
  const value = columns.blob();
  countTemporaryBytes(value?.length ?? 0);
  return value && { value, ttlSeconds: columns.int() ?? 0 };
}

/**
 * Lightweight transactions, for keys that are written in no other way (ADR 0014). The replicas of all datacenters decide
 * (SERIAL), so there is one winner in the cluster. Each datacenter has the result before the answer (EACH_QUORUM), so plain
 * reads see it.
 *
 * They use UPDATE because INSERT leaves a row marker beside the value. `IF value = NULL` holds for an absent row.
 */
function conditionalStatements(table: string): Record<ConditionalName, Template> {
  const name = qualified(parseTable(table));
  const { serial, eachQuorum } = types.consistencies;
  const update = `UPDATE ${name} USING TTL ? SET value = ? WHERE key = ?`;
  const remove = `DELETE FROM ${name} WHERE key = ?`;
  return {
    getSerial: { cql: `SELECT value FROM ${name} WHERE key = ?`, consistency: serial },
    updateIfEqual: { cql: `${update} IF value = ?`, consistency: eachQuorum },
    updateIfNotEqual: { cql: `${update} IF value != ?`, consistency: eachQuorum },
    deleteIfEqual: { cql: `${remove} IF value = ?`, consistency: eachQuorum },
    deleteIfNotEqual: { cql: `${remove} IF value != ?`, consistency: eachQuorum },
  };
}

export function replication(replicas: Readonly<Record<string, number>>): string {
  return literal({ class: 'NetworkTopologyStrategy', ...replicas });
}

/** Returns a number, a text or a map in CQL. */
export function literal(value: number | string | Readonly<Record<string, number | string>>): string {
  if (typeof value === 'number') return String(value);
  if (typeof value === 'string') return `'${value.replaceAll("'", "''")}'`;
  const entries = Object.entries(value).map(([name, each]) => `${literal(name)}: ${literal(each)}`);
  return `{${entries.join(', ')}}`;
}

export interface TableName {
  readonly keyspace: string;
  readonly table: string;
}

/** Parses the name of a table in a `Row`. */
export function parseTable(name: string): TableName {
  const [keyspace = '', table = ''] = name.split('.');
  return { keyspace, table };
}

export function qualified({ keyspace, table }: TableName): string {
  return `${quoted(keyspace)}.${quoted(table)}`;
}

/** Quotes an identifier. The default name of the table, `values`, is a reserved word. */
export function quoted(identifier: string): string {
  return `"${identifier.replaceAll('"', '""')}"`;
}
