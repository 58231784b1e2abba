import type { Server, Socket } from 'node:net';
import { HANDSHAKE_TIMEOUT_MS } from '../server.js';

/** The five bytes that begin a TLS record, and the type and length of its first message (RFC 8446 sections 4 and 5.1). */
const HEADER_BYTES = 9;
const MESSAGE_HEADER_BYTES = 4;
const HANDSHAKE_RECORD = 22;
/** Clients need about 2 KiB. OpenSSL accepts 128 KiB, and then keeps six times as much. */
const MAX_CLIENT_HELLO_BYTES = 16 * 1024;

/**
 * Makes a TLS server check the first bytes of each connection before it begins the handshake. Node.js has no limit for the size of
 * a ClientHello, and its events come after the memory is allocated.
 *
 * @param refuse closes the socket; the errors have the codes of OpenSSL and Node.js
 */
export function limitClientHello(server: Server, refuse: (error: Error, socket: Socket) => void): void {
  const [beginHandshake] = server.listeners('connection') as [(socket: Socket) => void];
  server.off('connection', beginHandshake);
  server.on('connection', (socket: Socket) => {
    const fail = (code: string): void => refuse(Object.assign(new Error(code), { code }), socket);
    const check = (): void => {
      const start = socket.read(HEADER_BYTES) as Buffer | null;
      if (!start) return;
      const fault = faultOf(start);
      if (fault) return fail(fault);
      socket.off('readable', check).setTimeout(0).unshift(start);
      beginHandshake.call(server, socket);
    };
    socket.on('readable', check).on('error', () => undefined);
    socket.setTimeout(HANDSHAKE_TIMEOUT_MS, () => fail('ERR_TLS_HANDSHAKE_TIMEOUT'));
  });
}

function faultOf(start: Buffer): string | undefined {
  if (/^[A-Z]{3}/.test(start.toString('latin1'))) return 'ERR_SSL_HTTP_REQUEST';
  const isHandshake = start.length === HEADER_BYTES && start[0] === HANDSHAKE_RECORD;
  // A tiny first record would hide the length of the message.
  if (!isHandshake || start.readUInt16BE(3) < MESSAGE_HEADER_BYTES) return 'ERR_SSL_UNEXPECTED_RECORD';
  return start.readUIntBE(6, 3) > MAX_CLIENT_HELLO_BYTES ? 'ERR_SSL_EXCESSIVE_MESSAGE_SIZE' : undefined;
}
