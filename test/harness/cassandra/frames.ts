import { ByteQueue } from '../byte-queue.js';

/** An EXECUTE message as it was on the wire. */
export interface Execution {
  cql: string;
  consistency: number;
  /** `undefined` is a value that was left unset. */
  values: (Buffer | null | undefined)[];
  /** In microseconds. Without it, the clock of the node counts. */
  timestamp: bigint | undefined;
}

export const OPCODE = {
  error: 0x00,
  startup: 0x01,
  ready: 0x02,
  authenticate: 0x03,
  options: 0x05,
  supported: 0x06,
  query: 0x07,
  result: 0x08,
  prepare: 0x09,
  execute: 0x0a,
  register: 0x0b,
  event: 0x0c,
  authResponse: 0x0f,
  authSuccess: 0x10,
};

export const HEADER_BYTES = 9;
const FLAG = { values: 0x01, pageSize: 0x04, pagingState: 0x08, serialConsistency: 0x10, timestamp: 0x20 };

/** @param cqlOf returns the text of a prepared statement by its id */
export function readExecution(body: Reader, cqlOf: (id: Buffer) => string): Execution {
  const cql = cqlOf(body.bytes(body.uint16()));
  const consistency = body.uint16();
  const flags = body.bytes(1).readUInt8();
  const values = flags & FLAG.values ? Array.from({ length: body.uint16() }, () => body.value()) : [];
  if (flags & FLAG.pageSize) body.int32();
  if (flags & FLAG.pagingState) body.value();
  if (flags & FLAG.serialConsistency) body.uint16();
  return {
    cql,
    consistency,
    values,
    timestamp: flags & FLAG.timestamp ? body.bytes(8).readBigInt64BE() : undefined,
  };
}

export class FrameSplitter {
  private readonly rest = new ByteQueue();

  constructor(private readonly listener: (frame: Buffer) => void) {}

  read(chunk: Buffer): void {
    this.rest.append(chunk);
    while (this.rest.bytes.length >= HEADER_BYTES) {
      const length = HEADER_BYTES + this.rest.bytes.readInt32BE(5);
      if (this.rest.bytes.length < length) return;
      this.listener(this.rest.take(length));
    }
  }
}

/** Reads the body of a frame from front to back. */
export class Reader {
  private offset = HEADER_BYTES;

  constructor(private readonly frame: Buffer) {}

  uint16(): number {
    return this.bytes(2).readUInt16BE();
  }

  int32(): number {
    return this.bytes(4).readInt32BE();
  }

  bytes(length: number): Buffer {
    return this.frame.subarray(this.offset, (this.offset += length));
  }

  value(): Buffer | null | undefined {
    const length = this.int32();
    if (length === -1) return null;
    return length < 0 ? undefined : this.bytes(length);
  }
}
