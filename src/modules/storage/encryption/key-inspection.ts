import { resolveNamespaces } from '../../../config/namespaces/namespaces.js';
import { NOT_ENCRYPTED } from '../../../config/sections/namespace-settings.js';
import type { Settings } from '../../../config/settings.js';
import type { KeyFindings, TableReader } from '../table.store.js';
import { readKeys } from './encryption-keys.js';
import { findKeyFaults, type KeysOfPlaces } from './key-faults.js';
import { KeyRecord, type KeyUse } from './key-record.js';

/** Compares the key files with the keys that the sessions of a table need. Writes nothing. */
export async function inspectKeys(
  settings: Settings,
  table: string,
  reader: TableReader,
): Promise<KeyFindings> {
  // The error is left out, because that of a scan can quote a session key.
  const uses = await readUses(reader, table).catch(() => undefined);
  if (!uses) return { table };
  const isRowUnknown = uses.some(({ value }) => value) && uses.every(({ row }) => !row);
  return { table, faults: findKeyFaults(uses, keysOfPlaces(settings, table)), isRowUnknown };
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
