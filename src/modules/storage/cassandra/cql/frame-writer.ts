import type { Writable } from 'node:stream';
import { HEADER_BYTES, VERSION } from './protocol.js';
import type { CqlRequest } from './statement.js';

const BUFFER_BYTES = 64 * 1024;
/** Larger values are not copied. For smaller ones, a copy costs less than a separate write. */
const MAX_COPIED_BYTES = 16 * 1024 - 1;
const TIMESTAMP_BYTES = 8;
/** A UTF-16 code unit takes at most 3 bytes in UTF-8. */
const MAX_UTF8_BYTES = 3;

/** Collects the frames of a connection, and writes them to its socket when it is flushed. */
export class FrameWriter {
  /** Reused, because V8 would free replaced buffers only in a major garbage collection. */
  private buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  private start = 0;
  private end = 0;
  private pieces: Buffer[] = [];
  private isScheduled = false;
  private readonly scheduledFlush = (): void => {
    this.isScheduled = false;
    this.flush();
  };

  constructor(private readonly socket: Writable) {}

  message(stream: number, opcode: number, body: Buffer): void {
    this.reserve(HEADER_BYTES + body.length);
    const { buffer, end } = this;
    buffer.writeUInt16BE(VERSION << 8, end);
    buffer.writeInt16BE(stream, end + 2);
    buffer.writeUInt8(opcode, end + 4);
    this.end = buffer.writeUInt32BE(body.length, end + 5);
    this.end += body.copy(buffer, this.end);
  }

  /** `prepared` is the message up to the number of its values. Large values must not change until they are sent. */
  execute(stream: number, prepared: Buffer, { values, timestamp = 0 }: CqlRequest): void {
    let maxBytes = prepared.length + 2 + TIMESTAMP_BYTES;
    let largeBytes = 0;
    for (const value of values) {
      maxBytes += 4;
      if (typeof value === 'number') maxBytes += 4;
      else if (typeof value === 'string') maxBytes += MAX_UTF8_BYTES * value.length;
      else if (value.length <= MAX_COPIED_BYTES) maxBytes += value.length;
      else largeBytes += value.length;
    }
    this.reserve(maxBytes);
    const { buffer, end } = this;
    buffer.set(prepared, end);
    buffer.writeInt16BE(stream, end + 2);
    this.end = buffer.writeUInt16BE(values.length, end + prepared.length);
    for (const value of values) this.value(value);
    this.end = buffer.writeUInt32BE(Math.floor(timestamp / 2 ** 32), this.end);
    this.end = buffer.writeUInt32BE(timestamp % 2 ** 32, this.end);
    buffer.writeUInt32BE(this.end - end + largeBytes - HEADER_BYTES, end + 5);
  }

  flush(): void {
    this.cutPiece();
    const { pieces, socket } = this;
    this.pieces = [];
    if (!socket.writable) return;
    if (pieces.length > 1) socket.cork();
    for (const piece of pieces) socket.write(piece);
    if (pieces.length > 1) socket.uncork();
  }

  /** Flushes at the end of this turn of the event loop. One write for all its frames saves system calls. */
  flushLater(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    setImmediate(this.scheduledFlush);
  }

  private value(value: Buffer | string | number): void {
    const { buffer, end } = this;
    if (typeof value === 'string') {
      const length = buffer.write(value, end + 4);
      this.end = buffer.writeInt32BE(length, end) + length;
      return;
    }
    if (typeof value === 'number') {
      this.end = buffer.writeInt32BE(value, buffer.writeInt32BE(4, end));
      return;
    }
    this.end = buffer.writeInt32BE(value.length, end);
    if (value.length <= MAX_COPIED_BYTES) {
      this.end += value.copy(buffer, this.end);
      return;
    }
    this.cutPiece();
    this.pieces.push(value);
  }

  private reserve(bytes: number): void {
    // The socket reads from the buffer until its writes are done.
    const isFlushed = this.start === this.end;
    if (isFlushed && this.socket.writableLength === 0) this.start = this.end = 0;
    if (this.end + bytes > this.buffer.length) {
      this.cutPiece();
      this.buffer = Buffer.allocUnsafeSlow(Math.max(BUFFER_BYTES, bytes));
      this.start = this.end = 0;
    }
  }

  private cutPiece(): void {
    if (this.end > this.start) this.pieces.push(this.buffer.subarray(this.start, this.end));
    this.start = this.end;
  }
}
