import type { PeerCertificate, TLSSocket } from 'node:tls';

/**
 * Returns the certificate that the peer has shown, whether or not it is verified. Returns undefined if there
 * is none, or if the socket is destroyed.
 *
 * Do not use `getPeerX509Certificate` instead: on Node.js 20 and 22, it leaks the peer's chain.
 */
export function peerCertificate(socket: TLSSocket): PeerCertificate | undefined {
  // Node.js returns `{}` without a certificate, and null for a destroyed socket.
  const certificate = socket.getPeerCertificate() as PeerCertificate | null;
  return certificate?.raw ? certificate : undefined;
}
