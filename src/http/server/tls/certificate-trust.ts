import type { Peer } from './peer.js';

/**
 * How long a TLS session can be resumed, and how long a connection is kept, before OpenSSL verifies the
 * client's whole chain again. Kask cannot read the dates of its issuers: a resumed session lacks them, and
 * the rest of a chain is not verified (ADR 0008).
 */
export const REVERIFY_AFTER_MS = 240_000;

/**
 * How long an idle connection stays open after its client certificate is no longer trusted. During this time,
 * the next response closes the connection, so that a busy client loses no request.
 */
const UNTRUSTED_IDLE_MS = 5_000;
/**
 * How long any connection stays open after its client certificate is no longer trusted. With a check every
 * second, the connection ends within the ten seconds that ADR 0008 promises.
 */
const UNTRUSTED_MS = 9_000;

/**
 * How long the handshake of a connection stays valid. OpenSSL checks a client certificate when a TLS session
 * begins, but neither later nor when the session is resumed.
 */
export class CertificateTrust {
  /** The expiry of the certificate, or the time of `revoke`: Unix time in milliseconds. */
  private endsAt = Infinity;
  /** When the client has to show its certificate again, by `performance.now()`. */
  private reverifyAt = Infinity;

  /** Trusts the certificate of a finished handshake until it expires. One that cannot be read has expired. */
  begin(peer: Peer): 'valid' | 'expired' | 'no certificate' {
    const expiresAt = findExpiry(peer);
    if (expiresAt === undefined) return 'no certificate';
    // The time varies, so that connections that have opened together do not reconnect together.
    this.reverifyAt = performance.now() + (REVERIFY_AFTER_MS * (1 + Math.random())) / 2;
    // `revoke` may have been called during the handshake.
    this.endsAt = Math.min(this.endsAt, expiresAt);
    return expiresAt > Date.now() ? 'valid' : 'expired';
  }

  /** Ends the trust now, because the authorities or the permissions have changed. */
  revoke(): void {
    this.endsAt = Math.min(this.endsAt, Date.now());
  }

  /** Whether the next response has to close the connection. `now` is a time of `performance.now()`. */
  needsHandshake(now: number, unixMs: number): boolean {
    return now >= this.reverifyAt || unixMs >= this.endsAt;
  }

  /** Whether the connection has to be closed if it is idle. */
  isOverdueIfIdle(unixMs: number): boolean {
    return unixMs - this.endsAt >= UNTRUSTED_IDLE_MS;
  }

  /** Whether the connection has to be closed, even during a request. */
  isOverdue(unixMs: number): boolean {
    return unixMs - this.endsAt >= UNTRUSTED_MS;
  }
}

function findExpiry(peer: Peer): number | undefined {
  try {
    const certificate = peer.verifiedCertificate();
    return certificate && (Date.parse(certificate.valid_to) || 0);
  } catch {
    return 0;
  }
}
