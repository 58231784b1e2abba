import type { IncomingMessage, ServerResponse } from 'node:http';
import { finished } from 'node:stream';

/** Each piece of a body costs CPU time, and a chunk can be a single byte. */
const MAX_PIECES = 10_000;
const MAX_TINY_PIECES = 100;
const TINY_BYTES = 256;
/** How long the last response of a connection waits for the rest of the body, in milliseconds. */
const LINGER_MS = 5_000;

interface Connection {
  close(reason: 'unread_body'): void;
}

/**
 * Reads and drops a body that nothing needs, so that the client can finish sending it, and then read the response (RFC 9112
 * section 9.6). Closes the connection after `maxBytes`, or after so many pieces that they would keep the process busy.
 */
export function discardBody(request: IncomingMessage, connection: Connection, maxBytes = Infinity): void {
  let [bytes, pieces, tinyPieces] = [0, 0, 0];
  request.on('data', ({ length }: Buffer) => {
    bytes += length;
    if (length < TINY_BYTES) tinyPieces++;
    if (bytes > maxBytes || ++pieces > MAX_PIECES || tinyPieces > MAX_TINY_PIECES)
      connection.close('unread_body');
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
  if (complete || !(headers['transfer-encoding'] ?? Number(headers['content-length']))) return callback();
  discardBody(response.req, connection);
  const isLast = httpVersion === '1.0' || /close/i.test(headers.connection ?? '');
  // The service has set the header if the request is faulty. A client with `Expect` may never send the body.
  if (!isLast || response.hasHeader('connection') || headers.expect !== undefined) return callback();
  finished(response.req, { signal: AbortSignal.timeout(LINGER_MS) }, () => callback());
}
