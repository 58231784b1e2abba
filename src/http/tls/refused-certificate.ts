import { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';

/** Maximum characters of each field in the log: a certificate may contain thousands. */
const MAX_CHARACTERS = 512;

/**
 * The start of the peer's certificate in a TLS session, as OpenSSL encodes it: the field `[3]`, which
 * contains a SEQUENCE. The length of the field has two bytes for any certificate of 256 bytes or more.
 */
const PEER_FIELD = /(?<=\xa3\x82..)\x30\x82/s;

const KEPT_SESSIONS = new WeakMap<Socket, Buffer | undefined>();

/** What a certificate says about itself. Without a verification, that proves nothing. */
export interface CertificateClaims {
  /** The subject alternative names, or else the subject. */
  certificate?: string;
  issuer?: string;
}

/** Lets `describeCertificate` find the certificate of a socket that is about to be closed. */
export function keepRefusedCertificate(socket: TLSSocket): void {
  KEPT_SESSIONS.set(socket, socket.getSession());
}

/**
 * Returns the name and issuer of the peer's certificate for the log, even if it is not verified. Returns `{}`
 * without a readable certificate. It parses the certificate, so call it only for a line that is logged.
 *
 * The certificate is taken from the TLS session, because the direct ways are unsafe for a stranger's
 * certificate (see `verifiedCertificate`).
 */
export function describeCertificate(socket: Socket): CertificateClaims {
  const session = KEPT_SESSIONS.get(socket) ?? (socket as Partial<TLSSocket>).getSession?.();
  const start = session?.toString('latin1').search(PEER_FIELD) ?? -1;
  if (!session || start < 0) return {};
  try {
    const { subjectAltName, subject, issuer } = new X509Certificate(session.subarray(start));
    return { certificate: shorten(subjectAltName ?? subject), issuer: shorten(issuer) };
  } catch {
    return {};
  }
}

/** Node.js puts each attribute of a name on its own line, and gives undefined for an empty name. */
function shorten(name: string | undefined): string | undefined {
  return name?.slice(0, MAX_CHARACTERS).replaceAll('\n', ', ');
}
