import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
} from 'node:crypto';
import type { Socket } from 'node:net';
import { handshakeRecords, helloMessage, hex, RECORD_BYTES, vector } from './tls-records.js';

const TYPES = { certificateRequest: 13, finished: 20, handshakeRecord: 22, encryptedRecord: 23 };
const TAG_BYTES = 16;
const KEYS = generateKeyPairSync('x25519');
/** The encoding of an X25519 key, which ends with the 32 bytes that TLS sends. */
const PUBLIC_KEY = KEYS.publicKey.export({ type: 'spki', format: 'der' });

const hash = (...parts: Buffer[]) => createHash('sha256').update(Buffer.concat(parts)).digest();
const hmac = (key: Buffer, data: Buffer) => createHmac('sha256', key).update(data).digest();

/** HKDF-Expand-Label (RFC 8446 section 7.1), for at most 32 bytes. */
function expand(secret: Buffer, label: string, context: Buffer = hex(''), length = 32): Buffer {
  const info = [Buffer.of(0, length), vector(1, Buffer.from(`tls13 ${label}`)), vector(1, context)];
  return hmac(secret, Buffer.concat([...info, Buffer.of(1)])).subarray(0, length);
}

function keyAndNonce(secret: Buffer, sequence: number): [Buffer, Buffer] {
  const nonce = expand(secret, 'iv', hex(''), 12);
  nonce.writeUInt8(nonce.readUInt8(11) ^ sequence, 11);
  return [expand(secret, 'key', hex(''), 16), nonce];
}

async function* readRecords(socket: Socket): AsyncGenerator<Buffer, never> {
  let bytes = hex('');
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    bytes = Buffer.concat([bytes, chunk as Buffer]);
    for (let end; bytes.length >= 5 && bytes.length >= (end = 5 + bytes.readUInt16BE(3));) {
      yield bytes.subarray(0, end);
      bytes = bytes.subarray(end);
    }
  }
  throw new Error('The server has closed the connection');
}

/** A client of TLS 1.3 that sends what no library would. It does not verify the server. */
export class RawTlsClient {
  private constructor(
    private readonly socket: Socket,
    private readonly secret: Buffer,
    private readonly transcript: Buffer[],
  ) {}

  /** Sends a hello, and reads the server's messages. Rejects if the server closes the connection. */
  static async greet(socket: Socket, authoritiesBytes = 0): Promise<RawTlsClient> {
    const transcript = [helloMessage({ authoritiesBytes, keyShare: PUBLIC_KEY.subarray(-32) })];
    socket.write(handshakeRecords(transcript[0]!));
    const records = readRecords(socket);
    const serverHello = (await records.next()).value.subarray(5);
    const keyAt = serverHello.indexOf(hex('001d0020')) + 4;
    const key = Buffer.concat([PUBLIC_KEY.subarray(0, -32), serverHello.subarray(keyAt, keyAt + 32)]);
    const publicKey = createPublicKey({ key, type: 'spki', format: 'der' });
    const early = expand(hmac(Buffer.alloc(32), Buffer.alloc(32)), 'derived', hash());
    const secret = hmac(early, diffieHellman({ privateKey: KEYS.privateKey, publicKey }));
    transcript.push(serverHello);
    const [own, server] = ['c', 's'].map((side) => expand(secret, `${side} hs traffic`, hash(...transcript)));
    // OpenSSL puts each message into a record of its own.
    for (let sequence = 0; transcript.at(-1)![0] !== TYPES.finished;) {
      const { value: record } = await records.next();
      if (record[0] !== TYPES.encryptedRecord) continue;
      const decipher = createDecipheriv('aes-128-gcm', ...keyAndNonce(server!, sequence++));
      transcript.push(decipher.update(record.subarray(5, -TAG_BYTES)).subarray(0, -1));
    }
    await records.return(undefined as never);
    return new RawTlsClient(socket, own!, transcript);
  }

  /** Sends any bytes as the client's encrypted messages. Call this or `finish` once. */
  send(messages: Buffer): void {
    for (let sequence = 0; sequence * RECORD_BYTES < messages.length; sequence++) {
      const part = messages.subarray(sequence * RECORD_BYTES, (sequence + 1) * RECORD_BYTES);
      const header = Buffer.concat([hex('170303'), Buffer.alloc(2)]);
      header.writeUInt16BE(part.length + 1 + TAG_BYTES, 3);
      const cipher = createCipheriv('aes-128-gcm', ...keyAndNonce(this.secret, sequence)).setAAD(header);
      const content = cipher.update(Buffer.concat([part, Buffer.of(TYPES.handshakeRecord)]));
      this.socket.write(Buffer.concat([header, content, cipher.final(), cipher.getAuthTag()]));
    }
  }

  /** Ends the handshake without a certificate. */
  finish(): void {
    const isAsked = this.transcript.some(([type]) => type === TYPES.certificateRequest);
    const messages = isAsked ? [certificateMessage()] : [];
    const proof = hmac(expand(this.secret, 'finished'), hash(...this.transcript, ...messages));
    this.send(Buffer.concat([...messages, Buffer.of(TYPES.finished), vector(3, proof)]));
  }
}

/** Returns the message Certificate (RFC 8446 section 4.4.2) with these certificates in DER. */
export function certificateMessage(...chain: Buffer[]): Buffer {
  const entries = chain.flatMap((certificate) => [vector(3, certificate), vector(2)]);
  return Buffer.concat([hex('0b'), vector(3, vector(1), vector(3, ...entries))]);
}
