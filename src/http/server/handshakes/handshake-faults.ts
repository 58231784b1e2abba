import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { CloseReason } from '../connections/close-reasons.js';
import { hasSentCertificate } from '../tls/refused-certificate.js';

/** The codes of the errors for the limits of Handshakes. */
export const HANDSHAKE_TIMEOUT = 'ERR_TLS_HANDSHAKE_TIMEOUT';
export const HANDSHAKE_TOO_LARGE = 'HANDSHAKE_TOO_LARGE';
export const NO_MEMORY_FOR_HANDSHAKE = 'NO_MEMORY_FOR_HANDSHAKE';

/** OpenSSL's code for an expired certificate. */
export const CERTIFICATE_EXPIRED = 'CERT_HAS_EXPIRED';
/** OpenSSL ends the handshake with this error if the client sends no certificate, but has to. */
export const NO_CERTIFICATE = 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE';

/** The close reasons by error code. OpenSSL's other codes count as `tls`. */
const CLOSE_REASONS: Record<string, CloseReason> = {
  EPROTO: 'tls',
  ERR_TLS_RENEGOTIATION_DISABLED: 'tls',
  [HANDSHAKE_TIMEOUT]: 'tls',
  [HANDSHAKE_TOO_LARGE]: 'handshake_memory',
  [NO_MEMORY_FOR_HANDSHAKE]: 'handshake_memory',
  [CERTIFICATE_EXPIRED]: 'client_certificate',
  [NO_CERTIFICATE]: 'client_certificate',
};

export interface HandshakeFault {
  /** The cause, as a code of Node.js, OpenSSL or Kask. */
  code: string;
  closeReason: CloseReason;
}

/**
 * Returns why TLS has failed, or undefined if the error of a socket has another cause.
 *
 * @param isAccepted whether the handshake has succeeded, perhaps in spite of a refused certificate
 */
export function findHandshakeFault(
  { code = '', library }: { code?: string; library?: string },
  socket: Socket,
  isAccepted: boolean,
): HandshakeFault | undefined {
  // For a refused certificate, the error just says that the connection is closed, or that OpenSSL has failed.
  const refusal: unknown = (socket as Partial<TLSSocket>).authorizationError;
  if (!isAccepted && typeof refusal === 'string') return { code: refusal, closeReason: 'client_certificate' };
  // A certificate with a wrong signature ends the handshake with an error of OpenSSL's cryptography.
  if (!isAccepted && library && library !== 'SSL routines' && hasSentCertificate(socket))
    return { code, closeReason: 'client_certificate' };
  const closeReason = CLOSE_REASONS[code] ?? (code.startsWith('ERR_SSL_') ? 'tls' : undefined);
  return closeReason && { code, closeReason };
}
