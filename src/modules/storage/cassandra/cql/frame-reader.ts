import { Frame, HEADER_BYTES, ProtocolViolation, VERSION } from './protocol.js';

/** Far beyond the largest frame that a node can be configured to send. */
const MAX_BODY_BYTES = 256 * 1024 * 1024;
const RESPONSE = 0x80;

/**
 * Splits the bytes of a connection into frames. A frame that arrives whole is read in place. The body of any other is
 * collected in a buffer of its own size, so that a large value is in memory once.
 */
export class FrameReader {
  private readonly frame = new Frame();
  private readonly header = Buffer.alloc(HEADER_BYTES);
  private headerBytes = 0;
  private body: Buffer | undefined;
  private bodyBytes = 0;

  /** The listener gets the same object each time, and has to read it before it returns. */
  constructor(private readonly listener: (frame: Frame) => void) {}

  /** The chunk may be overwritten afterwards. */
  read(chunk: Buffer): void {
    let offset = 0;
    while (offset < chunk.length)
      offset = this.body ? this.collectBody(this.body, chunk, offset) : this.begin(chunk, offset);
  }

  private begin(chunk: Buffer, offset: number): number {
    if (this.headerBytes === 0 && chunk.length - offset >= HEADER_BYTES)
      return this.readBody(this.readHeader(chunk, offset), chunk, offset + HEADER_BYTES);
    const copied = chunk.copy(this.header, this.headerBytes, offset);
    this.headerBytes += copied;
    if (this.headerBytes < HEADER_BYTES) return offset + copied;
    this.headerBytes = 0;
    return this.readBody(this.readHeader(this.header, 0), chunk, offset + copied);
  }

  /** Returns the length of the body. */
  private readHeader(header: Buffer, at: number): number {
    if (header[at] !== (VERSION | RESPONSE))
      throw new ProtocolViolation(`not a response of protocol version ${VERSION}`);
    this.frame.flags = header[at + 1] as number;
    this.frame.stream = header.readInt16BE(at + 2);
    this.frame.opcode = header[at + 4] as number;
    const length = header.readInt32BE(at + 5);
    if (length < 0 || length > MAX_BODY_BYTES) throw new ProtocolViolation(`a frame of ${length} bytes`);
    return length;
  }

  private readBody(length: number, chunk: Buffer, offset: number): number {
    const end = offset + length;
    if (end <= chunk.length) {
      this.deliver(chunk, offset, end);
      return end;
    }
    this.body = Buffer.allocUnsafeSlow(length);
    this.bodyBytes = 0;
    return this.collectBody(this.body, chunk, offset);
  }

  private collectBody(body: Buffer, chunk: Buffer, offset: number): number {
    const copied = chunk.copy(body, this.bodyBytes, offset);
    this.bodyBytes += copied;
    if (this.bodyBytes === body.length) this.deliver(body, 0, body.length);
    return offset + copied;
  }

  private deliver(buffer: Buffer, start: number, end: number): void {
    this.frame.isReused = buffer !== this.body;
    this.body = undefined;
    this.frame.open(buffer, start, end);
    this.listener(this.frame);
  }
}
