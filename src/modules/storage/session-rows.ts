import { EncryptedRow, ROW_PREFIX } from './encryption/encrypted-row.js';
import { type EncryptionKeyFile, UNENCRYPTED } from './encryption/encryption-keys.service.js';
import type { Row } from './session.store.js';

/** The present or the previous place of the sessions of a namespace. */
export interface Place {
  readonly table: string;
  /** Undefined if the sessions are not encrypted. */
  readonly keyFile: EncryptionKeyFile | undefined;
  /** When processes start to write there, in milliseconds since the epoch. */
  readonly writtenFrom: number;
}

/** A row that may contain a session. */
export interface SessionRow extends Row, Pick<Place, 'writtenFrom'> {
  /** The name of the row secret, for metrics. */
  readonly name: string;
  encrypt(value: Buffer): Buffer;
  /** Returns the value and the name of its encryption key. Throws a DecryptionError. */
  decrypt(stored: Buffer): { value: Buffer; keyName: string };
}

/** Returns the rows that may contain a session, in the order of the places. */
export function listRows(session: string, places: readonly Place[]): SessionRow[] {
  const isReserved = session.startsWith(ROW_PREFIX) && places.some(({ keyFile }) => keyFile);
  const rows: SessionRow[] = [];
  for (const { table, keyFile, writtenFrom } of places) {
    if (keyFile) rows.push(new EncryptedRow(session, { table, writtenFrom, ...keyFile.keys }));
    else if (!isReserved) rows.push(new PlainRow(session, table, writtenFrom));
  }
  return rows;
}

/** A row that is not encrypted. Its value is that of the client. */
class PlainRow implements SessionRow {
  readonly name = UNENCRYPTED.row;

  constructor(
    readonly key: string,
    readonly table: string,
    readonly writtenFrom: number,
  ) {}

  encrypt(value: Buffer): Buffer {
    return value;
  }

  decrypt(value: Buffer): { value: Buffer; keyName: string } {
    return { value, keyName: UNENCRYPTED.key };
  }
}
