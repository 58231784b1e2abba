import type { Columns, Statement } from './statement.js';

/**
 * Cassandra's native protocol, version 4, which every release from 3.0 to 5.0 speaks. Section numbers are those of
 * `native_protocol_v4.spec` in Cassandra's source.
 */
export const VERSION = 4;

/** Section 2: version, flags, stream (2), opcode, length (4). */
export const HEADER_BYTES = 9;

export const OPCODE = {
  error: 0x00,
  startup: 0x01,
  ready: 0x02,
  authenticate: 0x03,
  options: 0x05,
  result: 0x08,
  prepare: 0x09,
  execute: 0x0a,
  authChallenge: 0x0e,
  authResponse: 0x0f,
  authSuccess: 0x10,
} as const;

/** Section 2.2. A node may set all of these but the first without being asked. */
const FRAME_FLAG = { compressed: 0x01, tracing: 0x02, customPayload: 0x04, warning: 0x08 };
/** Section 4.1.4: values are bound, rows come without metadata, and the client sets the timestamp. */
const EXECUTE_FLAGS = 0x01 | 0x02 | 0x20;
/** Section 4.2.5. */
const RESULT = { void: 1, rows: 2, prepared: 4 };
const ROWS_FLAG = { globalTable: 0x01, morePages: 0x02, noMetadata: 0x04 };
const CUSTOM_TYPE = 0;
const FIRST_COMPOUND_TYPE = 0x20;
const TRACING_ID_BYTES = 16;

/** The node has broken the protocol. Nothing that follows on the connection can be trusted. */
export class ProtocolViolation extends Error {}

/** A message of a node. Reads the notations of section 3 one after the other. */
export class Frame implements Columns {
  stream = 0;
  opcode = 0;
  flags = 0;
  /** Whether the buffer is overwritten later, so that blobs have to be copied. */
  isReused = false;
  private buffer: Buffer = Buffer.alloc(0);
  private offset = 0;
  private end = 0;

  /** Reads the body in place, from `start` to `end`: a slice for each frame would cost CPU time. */
  open(buffer: Buffer, start: number, end: number): void {
    this.buffer = buffer;
    this.offset = start;
    this.end = end;
    const { flags } = this;
    if (flags === 0) return;
    if (flags & FRAME_FLAG.compressed) throw new ProtocolViolation('a message is compressed');
    if (flags & FRAME_FLAG.tracing) this.take(TRACING_ID_BYTES);
    if (flags & FRAME_FLAG.warning) this.skipStrings(this.short());
    if (flags & FRAME_FLAG.customPayload) {
      for (let left = this.short(); left > 0; left--) {
        this.string();
        this.blob();
      }
    }
  }

  string(): string {
    return this.take(this.short()).toString();
  }

  shortBytes(): Buffer {
    return Buffer.from(this.take(this.short()));
  }

  blob(): Buffer | undefined {
    const length = this.readInt();
    if (length < 0) return undefined;
    if (!this.isReused) return this.take(length);
    const start = this.advance(length);
    const bytes = Buffer.allocUnsafe(length);
    this.buffer.copy(bytes, 0, start, start + length);
    return bytes;
  }

  int(): number | undefined {
    return this.readInt() < 0 ? undefined : this.readInt();
  }

  bigint(): number | undefined {
    return this.readInt() < 0 ? undefined : this.readInt() * 2 ** 32 + (this.readInt() >>> 0);
  }

  readInt(): number {
    return this.buffer.readInt32BE(this.advance(4));
  }

  /** Positions the reader behind the metadata of a result. The node may send it although it was not asked for. */
  skipRowsMetadata(): void {
    const flags = this.readInt();
    const columns = this.readInt();
    if (flags & ROWS_FLAG.morePages) this.blob();
    if (flags & ROWS_FLAG.noMetadata) return;
    const isOneTable = (flags & ROWS_FLAG.globalTable) !== 0;
    if (isOneTable) this.skipStrings(2);
    for (let column = 0; column < columns; column++) {
      this.skipStrings(isOneTable ? 1 : 3);
      const type = this.short();
      if (type === CUSTOM_TYPE) this.string();
      if (type >= FIRST_COMPOUND_TYPE) throw new ProtocolViolation('a column has a compound type');
    }
  }

  private short(): number {
    return this.buffer.readUInt16BE(this.advance(2));
  }

  private skipStrings(count: number): void {
    for (let i = 0; i < count; i++) this.string();
  }

  private take(length: number): Buffer {
    const start = this.advance(length);
    return this.buffer.subarray(start, start + length);
  }

  private advance(bytes: number): number {
    const start = this.offset;
    this.offset += bytes;
    if (this.offset > this.end) throw new ProtocolViolation('a message ends within a value');
    return start;
  }
}

/** Reads the answer to EXECUTE. An answer to any other question must not look like an absent row. */
export function readResult<Row>(frame: Frame, { readRow }: Statement<Row>): Row | undefined {
  expectResult(frame, readRow ? RESULT.rows : RESULT.void);
  if (!readRow) return undefined;
  frame.skipRowsMetadata();
  const rows = frame.readInt();
  if (rows !== 0 && rows !== 1) throw new ProtocolViolation(`${rows} rows for one key`);
  return rows === 1 ? readRow(frame) : undefined;
}

/** Reads the answer to PREPARE. Returns the EXECUTE message up to the number of its values. */
export function readPrepared(frame: Frame, consistency: number): Buffer {
  expectResult(frame, RESULT.prepared);
  const id = frame.shortBytes();
  const message = Buffer.alloc(HEADER_BYTES + 2 + id.length + 3);
  message.writeUInt8(VERSION, 0);
  message.writeUInt8(OPCODE.execute, 4);
  let end = message.writeUInt16BE(id.length, HEADER_BYTES);
  end += id.copy(message, end);
  message.writeUInt8(EXECUTE_FLAGS, message.writeUInt16BE(consistency, end));
  return message;
}

function expectResult(frame: Frame, kind: number): void {
  if (frame.opcode !== OPCODE.result || frame.readInt() !== kind)
    throw new ProtocolViolation('the answer does not fit the request');
}

/** A `string map` of section 3. */
export function stringMap(entries: Readonly<Record<string, string>>): Buffer {
  const pairs = Object.entries(entries);
  const strings = pairs.flat().map((text) => [short(Buffer.byteLength(text)), Buffer.from(text)]);
  return Buffer.concat([short(pairs.length), ...strings.flat()]);
}

/** `bytes` or a `long string` of section 3. */
export function longBytes(value: Buffer | string | undefined): Buffer {
  const length = Buffer.alloc(4);
  length.writeInt32BE(value === undefined ? -1 : Buffer.byteLength(value));
  return Buffer.concat([length, Buffer.from(value ?? '')]);
}

function short(value: number): Buffer {
  const buffer = Buffer.alloc(2);
  buffer.writeUInt16BE(value);
  return buffer;
}
