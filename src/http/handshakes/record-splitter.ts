/** A TLS record begins with its type, its version, and two bytes with its length (RFC 8446 section 5.1). */
const HEADER_BYTES = 5;

/** A part of the bytes of a client that belongs to one TLS record. */
export interface RecordPart {
  /** The length of the part, with any bytes of the record's header. */
  length: number;
  /** The length without the header. */
  contentBytes: number;
}

/** Finds the ends of TLS records in the bytes of a connection, however the network has divided them. */
export class RecordSplitter {
  private headerBytes = 0;
  /** The bytes of the record's content that are still to come. Complete only after the header. */
  private remaining = 0;

  /** Consumes the start of `bytes`, at most up to the end of the current record. */
  next(bytes: Buffer): RecordPart {
    let length = 0;
    for (; this.headerBytes < HEADER_BYTES && length < bytes.length; this.headerBytes++)
      this.remaining = ((this.remaining << 8) | bytes.readUInt8(length++)) & 0xffff;
    if (this.headerBytes < HEADER_BYTES) return { length, contentBytes: 0 };
    const contentBytes = Math.min(this.remaining, bytes.length - length);
    this.remaining -= contentBytes;
    if (this.remaining === 0) this.headerBytes = 0;
    return { length: length + contentBytes, contentBytes };
  }
}
