/** A TLS record begins with its type, its version, and two bytes with its length (RFC 8446 section 5.1). */
const HEADER_BYTES = 5;
/** The type of the records that carry requests. TLS 1.3 also uses it for encrypted handshake messages. */
const APPLICATION_DATA = 23;

/** A part of the bytes of a client. */
export interface RecordPart {
  /** The length of the part, with the headers of its records. */
  length: number;
  /** The length without the headers. An empty record counts as one byte, so that a limit also ends those. */
  contentBytes: number;
}

/**
 * Separates each record of application data from the other bytes of a connection, however the network has
 * divided them. All other records stay together, because each part costs CPU time, and a read can have
 * thousands of them.
 */
export class RecordSplitter {
  /** The number of records of application data that have begun. */
  dataRecords = 0;
  private isInDataRecord = false;
  private headerBytes = 0;
  /** The bytes of the record's content that are still to come. Complete only after the header. */
  private remaining = 0;

  /** Consumes the start of `bytes`, at most up to the next start or end of a record of application data. */
  next(bytes: Buffer): RecordPart {
    const part = { length: 0, contentBytes: 0 };
    while (part.length < bytes.length) {
      if (this.headerBytes === 0) {
        const isData = bytes[part.length] === APPLICATION_DATA;
        if (part.length > 0 && (isData || this.isInDataRecord)) break;
        this.isInDataRecord = isData;
        if (isData) this.dataRecords++;
      }
      this.consumeRecord(bytes, part);
    }
    return part;
  }

  /** Extends `part` to the end of the current record, or to the end of `bytes`. */
  private consumeRecord(bytes: Buffer, part: RecordPart): void {
    for (; this.headerBytes < HEADER_BYTES && part.length < bytes.length; this.headerBytes++)
      this.remaining = ((this.remaining << 8) | bytes.readUInt8(part.length++)) & 0xffff;
    if (this.headerBytes < HEADER_BYTES) return;
    const contentBytes = Math.min(this.remaining, bytes.length - part.length);
    part.length += contentBytes;
    part.contentBytes += this.remaining === 0 ? 1 : contentBytes;
    this.remaining -= contentBytes;
    if (this.remaining === 0) this.headerBytes = 0;
  }
}
