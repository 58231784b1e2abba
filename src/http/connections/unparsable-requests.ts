import { STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { Logger } from 'pino';
import { RateLimitedLogger } from '../../logging/rate-limited-logger.js';
import type { CloseReason } from './close-reasons.js';
import type { ConnectionsService } from './connections.service.js';
import { COMMON_HEADERS } from '../headers.js';
import { ProblemException, PROBLEM_CONTENT_TYPE } from '../problems/problem.exception.js';
import { CERTIFICATE_EXPIRED } from '../tls/peer-certificate.js';

const TIMEOUT = 'ERR_HTTP_REQUEST_TIMEOUT';
/** OpenSSL ends the handshake with this error if the client sends no certificate, but has to. */
const NO_CERTIFICATE = 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE';

interface Fault {
  problem: ProblemException;
  reason?: CloseReason;
}

/**
 * The response and the close reason, by the error code of Node's HTTP server. Other codes get OTHER_FAULT.
 */
const FAULTS: Record<string, Fault> = {
  HPE_INVALID_EOF_STATE: { problem: new ProblemException('bad_request', 'The request body ended early') },
  HPE_HEADER_OVERFLOW: { problem: new ProblemException('headers_too_large'), reason: 'headers_too_large' },
  [TIMEOUT]: { problem: new ProblemException('request_timeout'), reason: 'slow_request' },
};
const OTHER_FAULT: Fault = {
  problem: new ProblemException('bad_request', 'The request could not be read as HTTP'),
};

/**
 * Handles the event `clientError` of a server: failed TLS handshakes, and bytes that Node cannot parse as
 * HTTP.
 */
export function clientErrorHandler(connections: ConnectionsService, logger: Logger) {
  const requestLines = new RateLimitedLogger(logger);
  const handshakeLines = new RateLimitedLogger(logger);

  return (error: Error & { code?: string }, socket: Socket): void => {
    const { code = '' } = error;
    const isNamed = isTlsError(code) || code === CERTIFICATE_EXPIRED;
    const tlsFault = isNamed ? code : connections.has(socket) ? undefined : certificateFault(socket);
    if (tlsFault !== undefined) {
      const isCertificateFault = code === NO_CERTIFICATE || !isTlsError(code);
      connections.closed.inc({ reason: isCertificateFault ? 'client_certificate' : 'tls' });
      handshakeLines.warn({ msg: 'TLS handshake failed', peer: findPeerAddress(socket), reason: tlsFault });
      return void socket.destroy();
    }
    // On a broken connection the response would never be written.
    if (!/^(HPE|ERR_HTTP)_/.test(code) || !socket.writable) return void socket.destroy();

    const { problem, reason = 'not_http' } = FAULTS[code] ?? OTHER_FAULT;
    const connection = connections.of({ socket });
    // Closes without a response: a client that is just sending its first request would mistake the 408 for
    // the answer to it.
    if (code === TIMEOUT && socket.bytesRead === 0) return connection.close(reason);
    // The fault is in the body of a request, which is answered like any other.
    if (connection.failBody(problem)) return;
    if (!connection.sendFinalResponse(responseText(problem))) return;
    connections.closed.inc({ reason });
    requestLines.warn({
      msg: 'invalid HTTP request',
      peer: findPeerAddress(socket),
      status: problem.getStatus(),
      reason: problem.detail,
    });
  };
}

/**
 * Returns the IP address of the client. Node.js reports a rejected certificate only after it has closed the
 * TLS socket, which then has no address. The TCP socket, its undocumented `_parent`, keeps the address that
 * ConnectionsService has read from it.
 */
function findPeerAddress(socket: Socket & { _parent?: Socket | null }): string | undefined {
  return socket.remoteAddress ?? socket._parent?.remoteAddress;
}

/** Whether an error code means that TLS has failed, or that the handshake has timed out. */
function isTlsError(code: string): boolean {
  return code === 'ERR_TLS_HANDSHAKE_TIMEOUT' || code === 'EPROTO' || code.startsWith('ERR_SSL_');
}

/**
 * Returns why the client certificate was rejected, if it was. Only the socket has the reason: the error of
 * the event just says that the connection is closed.
 */
function certificateFault(socket: Socket): string | undefined {
  return 'authorizationError' in socket && typeof socket.authorizationError === 'string'
    ? socket.authorizationError
    : undefined;
}

function responseText(problem: ProblemException): string {
  const document = problem.document('/');
  const head = [
    `HTTP/1.1 ${problem.getStatus()} ${STATUS_CODES[problem.getStatus()]}`,
    `content-type: ${PROBLEM_CONTENT_TYPE}`,
    `content-length: ${Buffer.byteLength(document)}`,
    ...Object.entries(COMMON_HEADERS).map(([name, value]) => `${name}: ${value}`),
    'connection: close',
  ];
  return `${head.join('\r\n')}\r\n\r\n${document}`;
}
