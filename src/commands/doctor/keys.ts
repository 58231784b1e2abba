import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import { listTables, resolveNamespaces } from '../../config/namespaces/namespaces.js';
import { NOT_ENCRYPTED } from '../../config/sections/namespace-settings.js';
import type { Settings } from '../../config/settings.js';
import { withOperatorClient } from '../../modules/storage/cassandra/connection/operator-client.js';
import {
  isSessionTable,
  sampleSessionTable,
} from '../../modules/storage/cassandra/statements/session-table.js';
import {
  KEY_RECORD_KEY,
  parseTable,
  qualified,
  statementsFor,
} from '../../modules/storage/cassandra/statements/statements.js';
import { withTableReader } from '../../modules/storage/embedded/table-rows.js';
import { readKeys } from '../../modules/storage/encryption/encryption-keys.js';
import { findKeyFaults, type KeysOfPlaces } from '../../modules/storage/encryption/key-faults.js';
import { KeyRecord, type KeyUse } from '../../modules/storage/encryption/key-record.js';
import type { TableReader } from '../../modules/storage/table.store.js';
import type { ClusterState } from './cluster.js';

const WHAT = 'encryption keys';

/**
 * Checks that the key files can read the sessions in Cassandra. Other checks report a table that is unusable.
 */
export async function checkCassandraKeys(
  settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { schema } = await cluster;
  const tables = listTables(settings).filter((name) =>
    isSessionTable(schema?.tables.get(qualified(parseTable(name)))?.columns ?? []),
  );
  if (tables.length === 0) return [];
  return withOperatorClient(settings.cassandra, 'reading', ({ client }) =>
    checkKeys(settings, tables, {
      readKeyRecord: async (table) => {
        const { cql, consistency } = statementsFor(table).get;
        const [row] = (await client.execute(cql, [KEY_RECORD_KEY], { consistency })).rows;
        return row?.value ? { value: row.value as Buffer } : undefined;
      },
      sampleRows: (table, visit) => sampleSessionTable(client, table, visit),
    }),
  );
}

/** Checks that the key files can read the sessions of the embedded store, whose file has to be intact. */
export function checkEmbeddedKeys(settings: Settings): Promise<CheckResult[]> {
  return withTableReader(settings.embedded.path, (reader) =>
    checkKeys(settings, listTables(settings), reader),
  );
}

async function checkKeys(settings: Settings, tables: string[], reader: TableReader): Promise<CheckResult[]> {
  const check = async (table: string): Promise<CheckResult[]> => {
    // The error is left out, because that of a scan can quote a session key.
    const uses = await readUses(reader, table).catch(() => undefined);
    if (!uses) return [warn(WHAT, `not checked: ${table} cannot be read`)];
    const faults = findKeyFaults(uses, keysOfPlaces(settings, table));
    if (faults.length > 0) return faults.map(({ found, fix }) => fail(WHAT, `${table} ${found}`, fix));
    const isRowUnknown = uses.some(({ value }) => value) && uses.every(({ row }) => !row);
    const found = `the row secret is not checked, because ${table} has not recorded it yet`;
    return isRowUnknown ? [warn(WHAT, found, 'keep the `row` line that the sessions were stored with')] : [];
  };
  const results = (await Promise.all(tables.map(check))).flat();
  return results.length > 0 ? results : [ok(WHAT, 'no stored session needs a key that is missing')];
}

async function readUses(reader: TableReader, table: string): Promise<KeyUse[]> {
  const { uses } = KeyRecord.parse(await reader.readKeyRecord(table));
  return uses.length > 0 ? uses : (await KeyRecord.sample(reader, table)).uses;
}

function keysOfPlaces(settings: Settings, table: string): KeysOfPlaces {
  return resolveNamespaces(settings)
    .flatMap((namespace) => (namespace.previous ? [namespace, namespace.previous] : [namespace]))
    .filter((place) => place.table === table)
    .map(({ key_file }) => (key_file === NOT_ENCRYPTED ? undefined : readKeys(key_file).keys));
}
