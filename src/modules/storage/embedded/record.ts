import { hash } from 'node:crypto';
import type { Row } from '../session.store.js';

/**
 * A row of `sessions`: the number of its format, a byte of zero, `expiresAt`, two bytes of zero, `indexedAt`, the value.
 * Times have six bytes, big-endian; 0 means never.
 */
const RECORD_FORMAT = 2;
const HEADER_BYTES = 16;
const EXPIRES_AT = 2;
const INDEXED_AT = 10;
const TIME_BYTES = 6;
/** A key of the expiry index: two bytes of zero, a time, the key of the session. */
const INDEX_TIME = 2;
const INDEX_SESSION = 8;

/** Times are in milliseconds since the epoch; Infinity means never. */
export interface StoredSession {
  value: Buffer;
  expiresAt: number;
  /** Time of the session's entry in the expiry index when it was written: `expiresAt` or earlier. */
  indexedAt: number;
}

export function encodeRecord({ value, expiresAt, indexedAt }: StoredSession): Buffer {
  const record = Buffer.allocUnsafe(HEADER_BYTES + value.length).fill(0, 0, HEADER_BYTES);
  record[0] = RECORD_FORMAT;
  writeTime(record, expiresAt, EXPIRES_AT);
  writeTime(record, indexedAt, INDEXED_AT);
  value.copy(record, HEADER_BYTES);
  return record;
}

export function decodeRecord(record: Buffer): StoredSession {
  return {
    value: record.subarray(HEADER_BYTES),
    expiresAt: readTime(record, EXPIRES_AT),
    indexedAt: readTime(record, INDEXED_AT),
  };
}

/** The expiry index is sorted by time, then by session key. */
export function indexKey(time: number, session: string): Buffer {
  const key = Buffer.concat([Buffer.alloc(INDEX_SESSION), Buffer.from(session)]);
  writeTime(key, time, INDEX_TIME);
  return key;
}

export function indexedKeyOf(indexKey: Buffer): string {
  return indexKey.toString('utf8', INDEX_SESSION);
}

function readTime(buffer: Buffer, offset: number): number {
  return buffer.readUIntBE(offset, TIME_BYTES) || Infinity;
}

function writeTime(buffer: Buffer, time: number, offset: number): void {
  buffer.writeUIntBE(time === Infinity ? 0 : time, offset, TIME_BYTES);
}

/** Returns the LMDB key of a row. It begins with the name of the table, because the rows of all tables are in one database. */
export function rowKey({ table, key }: Row): string {
  return `${table}\0${key}`;
}

/** Returns the range of the rows of a table. */
export function rowRange(table: string): { start: Buffer; end: Buffer } {
  return { start: Buffer.from(`${table}\0`), end: Buffer.from(`${table}\x01`) };
}

/** The table that has an empty row, with a TTL, for each row that a final delete has closed. No other table has an empty name. */
export const CLOSED_TABLE = '';

/** Returns a key with 132 bits of a hash, so that a logout needs the same small space however long the key of its session is. */
export function closedKey(row: Row): string {
  return rowKey({ table: CLOSED_TABLE, key: hash('sha256', rowKey(row), 'base64url').slice(0, 22) });
}
