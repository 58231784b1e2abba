import type { Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { type CertificateClaims, describeCertificate, hasSentCertificate } from './refused-certificate.js';

/** The other end of a connection: a client or a proxy. All requests of a connection share this object. */
export class Peer {
  /**
   * The IP address. Undefined on a Unix socket, and if the connection was reset before it was accepted. It is
   * read at once: after a reset the system no longer reports it, and AccessGuard would refuse the logout that
   * a sidecar proxy has sent before.
   */
  readonly address: string | undefined;
  /** Converting a certificate is slow, so each connection does it once. */
  private verified: PeerCertificate | undefined;

  constructor(
    private readonly socket: Socket &
      Partial<Pick<TLSSocket, 'encrypted' | 'authorized' | 'authorizationError'>>,
  ) {
    this.address = socket.remoteAddress;
  }

  get isTls(): boolean {
    return this.socket.encrypted === true;
  }

  /**
   * Returns the certificate of the peer if it is verified against `tls.client_ca`. Throws if Node.js cannot
   * convert one of its fields.
   */
  verifiedCertificate(): PeerCertificate | undefined {
    if (this.verified || this.socket.authorized !== true) return this.verified;
    // Node.js also sets `authorized` if a client resumes a session of TLS 1.3 in which it had shown no
    // certificate. The result is then `{}`. For a destroyed socket, it is null.
    const certificate = (this.socket as TLSSocket).getPeerCertificate() as PeerCertificate | null;
    if (certificate?.valid_to) this.verified = certificate;
    return this.verified;
  }

  /** Whether the peer has sent a certificate, valid or not. */
  hasSentCertificate(): boolean {
    return hasSentCertificate(this.socket);
  }

  /** Returns the name and issuer of the peer's certificate for the log, even if it is not verified. */
  describeCertificate(): CertificateClaims {
    return describeCertificate(this.socket);
  }

  /**
   * Returns OpenSSL's code for why the peer's certificate is not verified; undefined if it is, or if there is
   * none. With `client_auth: optional`, the handshake succeeds in spite of such a fault.
   */
  findCertificateFault(): string | undefined {
    const fault: unknown = this.socket.authorizationError;
    return typeof fault === 'string' && this.hasSentCertificate() ? fault : undefined;
  }
}
