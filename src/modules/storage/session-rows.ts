import { EncryptedRow, ROW_PREFIX } from './encryption/encrypted-row.js';
import type { EncryptionKeyFile, KeyName } from './encryption/encryption-keys.js';
import type { SessionKeys } from './encryption/key-record.js';
import type { Row } from './session.store.js';

/**
 * A table and a key file in which a namespace keeps sessions. During a move, a namespace has two places: the
 * present and the previous one.
 */
export interface Place {
  readonly table: string;
  /** Undefined if the sessions are not encrypted. */
  readonly keyFile: EncryptionKeyFile | undefined;
  /** When processes start to write there, in milliseconds since the epoch. */
  readonly writtenFrom: number;
}

/** A row that may contain a session. */
export interface SessionRow extends Row, Pick<Place, 'writtenFrom'> {
  /** The keys with which `encrypt` stores the session. */
  readonly keys: SessionKeys;
  encrypt(value: Buffer): Buffer;
  /** Returns the value and its encryption key. Throws a DecryptionError. */
  decrypt(stored: Buffer): { value: Buffer; key?: KeyName };
}

/** Returns the rows that may contain a session, in the order of the places. */
export function listRows(sessionKey: string, places: readonly Place[]): SessionRow[] {
  // A client must not reach the encrypted row of another session by sending the key of that row.
  const isReserved = sessionKey.startsWith(ROW_PREFIX) && places.some(({ keyFile }) => keyFile);
  const rows: SessionRow[] = [];
  for (const { table, keyFile, writtenFrom } of places) {
    if (keyFile) rows.push(new EncryptedRow(sessionKey, { table, writtenFrom, ...keyFile.keys }));
    else if (!isReserved) rows.push(new PlainRow(sessionKey, table, writtenFrom));
  }
  return rows;
}

/** A row that is not encrypted. Its value is that of the client. */
class PlainRow implements SessionRow {
  readonly keys: SessionKeys = {};

  constructor(
    readonly key: string,
    readonly table: string,
    readonly writtenFrom: number,
  ) {}

  encrypt(value: Buffer): Buffer {
    return value;
  }

  decrypt(value: Buffer): { value: Buffer } {
    return { value };
  }
}
