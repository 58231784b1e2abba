import type { IncomingMessage, ServerResponse } from 'node:http';
import type { FastifyReply } from 'fastify';
import { closeAfter } from './headers.js';

/**
 * Maximum overhead of chunked encoding in a discarded body. It limits the number of chunks, because each one
 * costs CPU time, even if it carries a single byte. The value allows 13,000 chunks, plus one read from the
 * socket that is not parsed yet.
 */
const MAX_FRAMING_BYTES = 128 * 1024;
/**
 * Maximum number of `data` events for one read from the socket. An event for each small chunk costs much CPU
 * time.
 */
const MAX_CHUNKS_PER_READ = 256;
/** How long a client may go on sending after the last response of its connection, in milliseconds. */
const LINGER_MS = 5_000;

/**
 * How much of a body is discarded after an early response, as in the Go service. RequestBodiesService allows
 * more.
 */
const MAX_UNREAD_BYTES = 256 * 1024;

declare module 'fastify' {
  interface FastifyRequest {
    /** Replaces MAX_UNREAD_BYTES for a client that has passed the guards. */
    maxUnreadBytes?: number;
  }
}

/** The part of HttpConnection that discarding a body needs. */
interface ClosableConnection {
  readonly budgetedBytes: number;
  close(reason: 'unread_body'): void;
}

/**
 * Reads and drops a body that nothing needs, so that the client can finish sending it, and then read the
 * response (RFC 9112 section 9.6). Closes the connection after `maxBytes`, or after so many chunks that they
 * would keep the process busy.
 */
export function discardBody(
  request: IncomingMessage,
  connection: ClosableConnection,
  maxBytes = Infinity,
): void {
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

/** Discards the rest of a body, and calls back when the response can be sent. */
export function discardRestOfBody(
  reply: FastifyReply,
  connection: ClosableConnection,
  callback: () => void,
): void {
  const request = reply.request.raw;
  if (request.complete || !hasBody(request)) return callback();
  discardBody(request, connection);
  // The end of the body may be among the bytes that Node.js has received, but not parsed yet.
  setImmediate(() => {
    // While one response waits here, Fastify accepts a second one, such as the error for an aborted body.
    // Writing the second one would throw, and end the process.
    if (reply.raw.headersSent) return;
    if (!request.complete) limitRestOfBody(reply, connection);
    callback();
  });
}

/**
 * Limits how much more of a body is discarded. If the body may exceed the limit, the response gets
 * `Connection: close`, so that the client sends no further request on a connection that may be closed.
 */
function limitRestOfBody(reply: FastifyReply, connection: ClosableConnection): void {
  const { raw: request, maxUnreadBytes = MAX_UNREAD_BYTES } = reply.request;
  discardBody(request, connection, maxUnreadBytes);
  // Node.js keeps the head until the body has ended, but the memory budget counts it only until the response.
  if (connection.budgetedBytes > 0) closeAfter(reply.raw);
  // A response that already closes the connection, as for a faulty request, does so without lingering.
  if (reply.raw.hasHeader('connection')) return;
  if (Number(request.headers['content-length'] ?? Infinity) > maxUnreadBytes) closeAfter(reply.raw);
  lingerOnClose(reply.raw);
}

/**
 * If the response is the last of its connection, closes only the sending side at first (RFC 9112 section
 * 9.6). Node.js would close both, and has no option for this. That resets a client that still sends, which
 * may then never see the response.
 */
function lingerOnClose(response: ServerResponse): void {
  const { socket } = response.req;
  socket.destroySoon = () => {
    const timer = setTimeout(() => socket.destroy(), LINGER_MS);
    socket.end().once('close', () => clearTimeout(timer));
  };
  response.once('close', () => Reflect.deleteProperty(socket, 'destroySoon'));
}

/**
 * Whether the headers announce a body (RFC 9112 section 6.3). A chunked body counts, although it may be
 * empty.
 */
export function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length']) > 0;
}
