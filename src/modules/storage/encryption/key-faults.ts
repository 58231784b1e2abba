import type { EncryptionKeys, KeyName } from './encryption-keys.js';
import type { KeyUse } from './key-record.js';

/** The keys of each place in one table. Undefined stands for a place without encryption. */
export type KeysOfPlaces = readonly (EncryptionKeys | undefined)[];

/** Sessions of a table that a process cannot read. */
export interface KeyFault {
  /** Identifies the missing key. */
  readonly id: string;
  /**
   * Whether the process would not even find the rows. It would then take the sessions for absent, and its
   * logouts would have no effect. Without only a value key, reads fail, and logouts work.
   */
  readonly hidesSessions: boolean;
  /** Names the key, and when the last of its sessions expires. */
  readonly found: string;
  /** The ways out. */
  readonly fix: string;
}

const EMPTY = 'run `kask namespace empty`';

/** Returns a fault for each key that sessions need, and that the places neither have nor declare lost. */
export function findKeyFaults(uses: readonly KeyUse[], places: KeysOfPlaces): KeyFault[] {
  const latestLast = [...uses].sort((a, b) => a.until - b.until);
  const faults = latestLast.flatMap((use) => findFault(use, places) ?? []);
  return [...new Map(faults.map((fault) => [fault.id, fault])).values()];
}

/** Returns one line with the table, the key and the ways out. */
export function describeKeyFault(table: string, { found, fix }: KeyFault): string {
  return `${table} ${found}: ${fix}`;
}

function findFault({ row, value, until }: KeyUse, places: KeysOfPlaces): KeyFault | undefined {
  const sessions = `has sessions ${until === Infinity ? 'without expiry' : `until ${new Date(until).toISOString()}`}`;
  if (!value) {
    if (places.includes(undefined)) return undefined;
    const fix = `to keep them, set \`previous.key_file: none\` or turn encryption off; to end them, ${EMPTY}`;
    return { id: 'unencrypted', hidesSessions: true, found: `${sessions} that are not encrypted`, fix };
  }
  const files = places.filter((keys) => keys !== undefined);
  if (isLost(value, files) || (row && isLost(row, files))) return undefined;
  const [kind, key] = row ? ['row', row] : ['value', value];
  if (files.length === 0) {
    const found = `${sessions} that are encrypted with ${describeKey(kind, key)}, but there is no key file`;
    const fix = `to keep them, name their file in \`encryption.key_file\` or \`previous.key_file\`; to end them, ${EMPTY}`;
    return { id: key.id, hidesSessions: true, found, fix };
  }
  const withRow = files.filter((keys) => !row || keys.row.id === row.id);
  if (withRow.some((keys) => keys.values.some(({ id }) => id === value.id))) return undefined;
  const hidesSessions = withRow.length === 0;
  const { id } = hidesSessions ? key : value;
  const keep = `restore that line${hidesSessions ? ', or name its file in `previous.key_file`' : ''}`;
  return {
    id,
    hidesSessions,
    found: `${sessions} that need ${hidesSessions ? describeKey(kind, key) : describeKey('value', value)}, which the key file lacks`,
    fix: `to keep them, ${keep}; to end them, add the line \`lost: ${id}\`, or ${EMPTY}`,
  };
}

/** A `lost` line has no effect in a file that has the key. */
function isLost({ id }: KeyName, files: readonly EncryptionKeys[]): boolean {
  return files.some(
    ({ row, values, lost }) => lost.includes(id) && [row, ...values].every((key) => key.id !== id),
  );
}

function describeKey(kind: string, { id, name }: KeyName): string {
  return name ? `the secret of \`${kind} ${name}\` (id ${id})` : `the ${kind} key with the id ${id}`;
}
