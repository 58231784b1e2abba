import type { IncomingMessage, ServerResponse } from 'node:http';
import { finished } from 'node:stream';

/** Each chunk costs CPU time, and can be a single byte. This allows 13,000 chunks, besides one read that is not parsed yet. */
const MAX_FRAMING_BYTES = 128 * 1024;
/** Node.js 20 emits each chunk on its own, which costs much more. */
const MAX_CHUNKS_PER_READ = 256;
/** How long the last response of a connection waits for the rest of the body, in milliseconds. */
const LINGER_MS = 5_000;

interface Connection {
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
export function discardRestOfBody(
  response: ServerResponse,
  connection: Connection,
  callback: () => void,
): void {
  const { headers, httpVersion, complete } = response.req;
  if (complete || !hasBody(response.req)) return callback();
  discardBody(response.req, connection);
  const isLast = httpVersion === '1.0' || /close/i.test(headers.connection ?? '');
  // The service has set the header if the request is faulty. A client with `Expect` may never send the body.
  if (!isLast || response.hasHeader('connection') || headers.expect !== undefined) return callback();
  finished(response.req, { signal: AbortSignal.timeout(LINGER_MS) }, () => callback());
}

export function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length']) > 0;
}
