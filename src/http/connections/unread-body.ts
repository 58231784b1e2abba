import type { IncomingMessage } from 'node:http';
import { finished } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { closeAfter } from '../headers.js';

/** Each chunk costs CPU time, and can be a single byte. This allows 13,000 chunks, besides one read that is not parsed yet. */
const MAX_FRAMING_BYTES = 128 * 1024;
/** Node.js 20 emits each chunk on its own, which costs much more. */
const MAX_CHUNKS_PER_READ = 256;
/** How long the last response of a connection waits for the rest of the body, in milliseconds. */
const LINGER_MS = 5_000;

/** How much of a body is discarded after an early response, as in the Go service. RequestBodies allows more. */
const MAX_UNREAD_BYTES = 256 * 1024;

declare module 'fastify' {
  interface FastifyRequest {
    /** Replaces MAX_UNREAD_BYTES for a client that has passed the guards. */
    maxUnreadBytes?: number;
  }
}

interface Connection {
  readonly hasLargeHead: boolean;
  close(reason: 'unread_body'): void;
}

/**
 * Reads and drops a body that nothing needs, so that the client can finish sending it, and then read the response (RFC 9112
 * section 9.6). Closes the connection after `maxBytes`, or after so many chunks that they would keep the process busy.
 */
export function discardBody(request: IncomingMessage, connection: Connection, maxBytes = Infinity): void {
  if (!hasBody(request)) return;
  const { socket } = request;
  const start = socket.bytesRead;
  let [bytes, chunks, bytesRead] = [0, 0, start];
  request.on('data', ({ length }: Buffer) => {
    bytes += length;
    chunks = socket.bytesRead === bytesRead ? chunks + 1 : 1;
    bytesRead = socket.bytesRead;
    const hasManyChunks = chunks > MAX_CHUNKS_PER_READ || bytesRead - start - bytes > MAX_FRAMING_BYTES;
    if (bytes <= maxBytes && !hasManyChunks) return;
    connection.close('unread_body');
    // Node.js still parses the rest of this read.
    request.removeAllListeners('data').destroy();
  });
}

/**
 * Discards the rest of a body, and calls back when the response can be sent. That is at once, unless the client has asked to close
 * the connection: closing it while the client writes would reset it, and the client might never see the response.
 */
export function discardRestOfBody(reply: FastifyReply, connection: Connection, callback: () => void): void {
  const { raw: request, maxUnreadBytes = MAX_UNREAD_BYTES } = reply.request;
  const { headers, httpVersion, complete } = request;
  if (complete || !hasBody(request)) return callback();
  discardBody(request, connection, maxUnreadBytes);
  // Node.js keeps the head until the body has ended, but the memory budget counts it only until the response.
  if (connection.hasLargeHead) closeAfter(reply.raw);
  const isLast = httpVersion === '1.0' || /close/i.test(headers.connection ?? '');
  const isTooLong = Number(headers['content-length']) > maxUnreadBytes;
  // The service has set the header if the request is faulty. A client with `Expect` may never send the body.
  if (!isLast || isTooLong || reply.raw.hasHeader('connection') || headers.expect !== undefined)
    return callback();
  finished(request, { signal: AbortSignal.timeout(LINGER_MS) }, () => callback());
}

export function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length']) > 0;
}
