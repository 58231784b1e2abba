import { randomBytes } from 'node:crypto';

export const RECORD_BYTES = 16_384;

export const hex = (text: string): Buffer => Buffer.from(text, 'hex');

/** Puts their length, in so many bytes, before the parts. */
export function vector(lengthBytes: number, ...parts: Buffer[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(lengthBytes), ...parts]);
  bytes.writeUIntBE(bytes.length - lengthBytes, 0, lengthBytes);
  return bytes;
}

const extension = (type: string, data: Buffer): Buffer => Buffer.concat([hex(type), vector(2, data)]);

export interface Hello {
  /** The size of a list of empty names of authorities, which costs OpenSSL the most memory for each byte. */
  authoritiesBytes?: number;
  /** The public key for X25519. With null, there is none, so the server asks for another hello. */
  keyShare?: Buffer | null;
}

/** Returns a valid ClientHello (RFC 8446 section 4.1.2), without a record around it. */
export function helloMessage({ authoritiesBytes = 0, keyShare = randomBytes(32) }: Hello = {}): Buffer {
  const authorities = vector(2, hex('00023000'.repeat(authoritiesBytes / 4)));
  const extensions = [
    extension('002b', vector(1, hex('0304'))), // supported_versions
    extension('000a', vector(2, hex('001d'))), // supported_groups
    extension('000d', vector(2, hex('04030804'))), // signature_algorithms
    extension('0033', vector(2, ...(keyShare ? [hex('001d'), vector(2, keyShare)] : []))), // key_share
    ...(authoritiesBytes > 0 ? [extension('002f', authorities)] : []), // certificate_authorities
  ];
  const fields = [hex('0303'), randomBytes(32), vector(1), vector(2, hex('1301')), vector(1, hex('00'))];
  return Buffer.concat([hex('01'), vector(3, ...fields, vector(2, ...extensions))]);
}

/** Puts handshake messages into unencrypted records of at most this size. */
export function handshakeRecords(messages: Buffer, recordBytes = RECORD_BYTES): Buffer {
  const records: Buffer[] = [];
  for (let at = 0; at < messages.length; at += recordBytes)
    records.push(hex('160303'), vector(2, messages.subarray(at, at + recordBytes)));
  return Buffer.concat(records);
}

export const clientHello = (hello?: Hello): Buffer => handshakeRecords(helloMessage(hello));
