import { randomBytes } from 'node:crypto';

const RECORD_BYTES = 16_384;

const hex = (text: string): Buffer => Buffer.from(text, 'hex');

/** Puts their length, in so many bytes, before the parts. */
function vector(lengthBytes: number, ...parts: Buffer[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(lengthBytes), ...parts]);
  bytes.writeUIntBE(bytes.length - lengthBytes, 0, lengthBytes);
  return bytes;
}

const extension = (type: string, data: Buffer): Buffer => Buffer.concat([hex(type), vector(2, data)]);

/** Returns a valid ClientHello (RFC 8446 section 4.1.2) of about this size. */
export function clientHello(bytes: number): Buffer {
  const filling = Math.floor(bytes / 4);
  const body = vector(
    3,
    hex('0303'),
    randomBytes(32),
    vector(1),
    vector(2, hex('1301'.repeat(filling))),
    vector(1, hex('00')),
    vector(
      2,
      extension('002b', vector(1, hex('0304'))), // supported_versions
      extension('000a', vector(2, hex('001d'))), // supported_groups
      extension('000d', vector(2, hex('04030804'))), // signature_algorithms
      extension('0033', vector(2, hex('001d'), vector(2, randomBytes(32)))), // key_share
      extension('0010', vector(2, vector(1, Buffer.from('http/1.1')), hex('0161'.repeat(filling)))), // ALPN
    ),
  );
  const message = Buffer.concat([hex('01'), body]);
  const records: Buffer[] = [];
  for (let at = 0; at < message.length; at += RECORD_BYTES)
    records.push(hex('160303'), vector(2, message.subarray(at, at + RECORD_BYTES)));
  return Buffer.concat(records);
}
