import type { Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';

/** Converting a certificate is slow, so each connection does it once. */
const CERTIFICATES = new WeakMap<Socket, PeerCertificate>();

/**
 * Returns the certificate of the peer if it is verified against `tls.client_ca`. Throws if Node.js cannot
 * convert one of its fields.
 */
export function verifiedCertificate(socket: Socket): PeerCertificate | undefined {
  if (!('authorized' in socket) || socket.authorized !== true) return undefined;
  const known = CERTIFICATES.get(socket);
  if (known) return known;
  // Node.js also sets `authorized` if a client resumes a session of TLS 1.3 in which it had shown no
  // certificate. The result is then `{}`. For a destroyed socket, it is null.
  const certificate = (socket as TLSSocket).getPeerCertificate() as PeerCertificate | null;
  if (!certificate?.valid_to) return undefined;
  CERTIFICATES.set(socket, certificate);
  return certificate;
}

/**
 * How long a TLS session can be resumed, and how long a connection is kept, before OpenSSL verifies the
 * client's whole chain again. Kask cannot read the dates of its issuers: a resumed session lacks them, and
 * the rest of a chain is not verified (ADR 0008).
 */
export const REVERIFY_AFTER_MS = 240_000;

/** OpenSSL's code for an expired certificate. */
export const CERTIFICATE_EXPIRED = 'CERT_HAS_EXPIRED';
