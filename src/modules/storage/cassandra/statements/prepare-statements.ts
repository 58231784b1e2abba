import type { Client } from 'cassandra-driver';
import { statementsFor } from './statements.js';

/**
 * Prepares the statements of the tables now. The driver would do it at their first use, on a node of its
 * choice, and no hedge helps if that node hangs. The driver has no method that only prepares: without values,
 * `execute` prepares a statement and then rejects, before it sends it.
 * Internal of the driver: this behaviour of `execute`. Test: prepare-statements.spec.ts, "prepares the
 * statements before the first request".
 */
export async function prepareStatements(client: Client, tables: readonly string[]): Promise<void> {
  const statements = tables.flatMap((table) => Object.values(statementsFor(table)));
  await Promise.allSettled(statements.map(({ cql }) => client.execute(cql, {}, { prepare: true })));
}
