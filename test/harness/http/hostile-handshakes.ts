import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { CertificateAuthority } from './certificates.js';
import { element, objectIdentifier, sequence, TAGS, utcTime } from './der.js';
import { certificateMessage, RawTlsClient } from './raw-tls.js';
import { clientHello, handshakeRecords, hex } from './tls-records.js';

/** What a stranger sends on one connection. It may reject if the server closes the connection. */
export type HostileHandshake = (socket: Socket) => unknown;

/** A hello with a list of authorities of this size, and nothing after it. */
export const longHello =
  (authoritiesBytes: number): HostileHandshake =>
  (socket) =>
    socket.write(clientHello({ authoritiesBytes }));

/** A long hello whose last byte comes late, so that it takes its memory long after its reservation. */
const delayedHello =
  (authoritiesBytes: number): HostileHandshake =>
  async (socket) => {
    const hello = clientHello({ authoritiesBytes });
    socket.write(hello.subarray(0, -1));
    await sleep(700);
    socket.write(hello.subarray(-1));
  };

/** A short hello that makes the server ask for another, and then a long one. */
export const longSecondHello =
  (authoritiesBytes: number): HostileHandshake =>
  (socket) =>
    socket.once('data', () => longHello(authoritiesBytes)(socket)).write(clientHello({ keyShare: null }));

/** A whole handshake without a certificate. */
export const finishedHandshake =
  (authoritiesBytes: number): HostileHandshake =>
  async (socket) =>
    (await RawTlsClient.greet(socket, authoritiesBytes)).finish();

/** Only the start of a hello of 128 kB, for which OpenSSL prepares a buffer. */
export const announcedHello: HostileHandshake = (socket) => socket.write(hex('1603010004' + '0101f400'));

/** A hello that never ends, in records of one byte, each followed by so many empty records. */
export function tinyRecords(bytes: number, emptyRecords = 0): HostileHandshake {
  const message = [...hex('0101f400'), ...Buffer.alloc(bytes)];
  const empty = hex('1603030000'.repeat(emptyRecords));
  const records = Buffer.concat(message.flatMap((byte) => [handshakeRecords(Buffer.of(byte)), empty]));
  return (socket) => socket.write(records);
}

/** Empty records of application data, which OpenSSL gets one at a time. */
export const dataRecords =
  (count: number): HostileHandshake =>
  (socket) =>
    socket.write(hex('1703030000'.repeat(count)));

/** Only the start of a certificate of 100 kB. */
export const announcedCertificate: HostileHandshake = async (socket) =>
  (await RawTlsClient.greet(socket)).send(hex('0b0186a0'));

/** Issues a certificate with empty names of this size in all. */
function issueLong(bytes: number): { cert: Buffer; key: Buffer } {
  const authority = CertificateAuthority.create(temporaryDirectory(), 'Stranger');
  const files = authority.issueClient('long', 'long', { names: Array<string>(bytes / 2).fill('') });
  return { cert: readFileSync(files.certificate), key: readFileSync(files.key) };
}

/** A long certificate, without the proof of its key. */
export function longCertificate(bytes: number): HostileHandshake {
  const message = certificateMessage(new X509Certificate(issueLong(bytes).cert).raw);
  return async (socket) => (await RawTlsClient.greet(socket)).send(message);
}

/**
 * A certificate of 24 kB with a long issuer, and many CRL distribution points whose names are relative to it.
 * Its signature is not valid.
 */
export function relativeNames(): HostileHandshake {
  const algorithm = sequence(objectIdentifier('1.2.840.10045.4.3.2'));
  const name = (parts: number): Buffer => sequence(hex('3108300606012a0c0161'.repeat(parts)));
  const points = element(TAGS.octetString, sequence(hex('3004a002a100'.repeat(2_000))));
  const signed = sequence(
    hex('a003020102020101'), // version and serial number
    algorithm,
    name(1_200),
    sequence(utcTime(new Date(0)), utcTime(new Date())),
    name(1),
    new X509Certificate(issueLong(2).cert).publicKey.export({ type: 'spki', format: 'der' }),
    element(0xa3, sequence(sequence(objectIdentifier('2.5.29.31'), points))),
  );
  const message = certificateMessage(sequence(signed, algorithm, element(TAGS.bitString, hex('0000'))));
  return async (socket) => (await RawTlsClient.greet(socket)).send(message);
}

/** A whole handshake with a long certificate, and a request, whose refusal is logged. */
function refusedCertificate(bytes: number): HostileHandshake {
  const secureContext = createSecureContext(issueLong(bytes));
  return (socket) =>
    connectTls({ socket, secureContext, rejectUnauthorized: false })
      .on('error', () => undefined)
      .write('GET /metrics HTTP/1.1\r\nHost: kask\r\n\r\n');
}

/** The loads that cost the most memory, for a server with `client_auth: optional`. */
export function hostileHandshakes(): Record<string, HostileHandshake> {
  return {
    'a hello of 60 kB': longHello(60_000),
    'a hello of 30 kB': longHello(30_000),
    'a hello of 15 kB': longHello(15_000),
    'a hello of 4 kB': longHello(4_200),
    'a hello of 1.5 kB': longHello(1_500),
    'a delayed hello of 9 kB': delayedHello(9_000),
    'a second hello of 15 kB': longSecondHello(15_000),
    'a hello in records of one byte': tinyRecords(30_000),
    'empty records of application data': dataRecords(13_000),
    'an announced hello': announcedHello,
    'an announced certificate': announcedCertificate,
    'a certificate of 30 kB': longCertificate(30_000),
    'a certificate of 2 kB': longCertificate(2_000),
    'a refused certificate of 30 kB': refusedCertificate(30_000),
    'a finished handshake of 15 kB': finishedHandshake(15_000),
    'a finished handshake of 1.5 kB': finishedHandshake(1_500),
  };
}

/**
 * Opens connections to a port of this machine, and then starts the handshake on all of them at once. Resolves
 * with the sockets, which stay open, when each has got an answer or been closed, or after `waitMs`.
 */
export async function sendAtOnce(
  handshake: HostileHandshake,
  { port, count, waitMs = 1_000 }: { port: number; count: number; waitMs?: number },
): Promise<Socket[]> {
  const sockets = Array.from({ length: count }, () =>
    connect(port, '127.0.0.1').on('error', () => undefined),
  );
  await Promise.allSettled(sockets.map((socket) => once(socket, 'connect')));
  const timeout = sleep(waitMs, undefined, { ref: false });
  const sent = sockets.map(async (socket) => {
    await handshake(socket);
    if (!socket.closed) await Promise.race([once(socket.resume(), 'close'), timeout]);
  });
  await Promise.allSettled(sent);
  return sockets;
}
