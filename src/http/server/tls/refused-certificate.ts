import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { parseFields } from '../../../config/tls/certificate-fields.js';
import { childrenOf, type DerElement, splitElements } from '../../../config/tls/der.js';

/** Maximum characters of each field in the log: a certificate may contain thousands. */
const MAX_CHARACTERS = 512;

/**
 * The tag of the field `[3]` of a TLS session.
 *
 * Internal of Node.js: that field has the peer's certificate. Test: node-releases.e2e-spec.ts, "is logged
 * with its name and issuer if it is refused".
 */
const PEER_TAG = 0xa3;
/** The alternative names that identify clients, by their tag (RFC 5280 section 4.2.1.6). */
const NAME_TYPES: Record<number, string> = { 0x82: 'DNS', 0x86: 'URI' };
/** The attributes that the log shows of a distinguished name, by their object identifier as DER in hex. */
const ATTRIBUTES: Record<string, string> = {
  '550406': 'C',
  '550408': 'ST',
  '550407': 'L',
  '55040a': 'O',
  '55040b': 'OU',
  '550403': 'CN',
  '0992268993f22c640119': 'DC',
};

const KEPT_SESSIONS = new WeakMap<Socket, Buffer | undefined>();

/** What a certificate says about itself. Without a verification, that proves nothing. */
export interface CertificateClaims {
  /** The alternative names, or else the subject. */
  certificate?: string;
  issuer?: string;
}

/**
 * Lets `describeCertificate` find the certificate of a socket that is being closed. Node.js reports a refused
 * certificate only with the event `close`, when the socket has none.
 */
export function keepRefusedCertificate(socket: TLSSocket): void {
  KEPT_SESSIONS.set(socket, socket.getSession());
  socket.once('close', () => KEPT_SESSIONS.delete(socket));
}

/**
 * Returns the name and issuer of the peer's certificate for the log, even if it is not verified. Returns `{}`
 * without a readable certificate.
 *
 * The certificate is read from the TLS session, because `getPeerCertificate` throws for some
 * certificates, and X509Certificate would keep its memory until a full collection.
 */
export function describeCertificate(socket: Socket): CertificateClaims {
  const certificate = findCertificate(socket);
  if (!certificate) return {};
  try {
    const { subject, issuer, extension } = parseFields(certificate);
    const names = extension('subjectAltName').flatMap(({ tag, content }) =>
      tag in NAME_TYPES ? [`${NAME_TYPES[tag]}:${content.toString()}`] : [],
    );
    return { certificate: join(names) || formatName(subject), issuer: formatName(issuer) };
  } catch {
    return {};
  }
}

/** Whether the peer has sent a certificate. Node.js sets `authorizationError` also if it has sent none. */
export function hasSentCertificate(socket: Socket): boolean {
  return findCertificate(socket) !== undefined;
}

function findCertificate(socket: Socket): Buffer | undefined {
  const session = KEPT_SESSIONS.get(socket) ?? (socket as Partial<TLSSocket>).getSession?.();
  // OpenSSL writes the fields of a session in DER, so this does not throw.
  return childrenOf(session && splitElements(session)[0]).find(({ tag }) => tag === PEER_TAG)?.content;
}

function formatName(name: DerElement | undefined): string {
  const attributes = childrenOf(name).flatMap(childrenOf).map(childrenOf);
  return join(
    attributes.flatMap(([id, value]) => {
      const type = ATTRIBUTES[id?.content.toString('hex') ?? ''];
      return type ? [`${type}=${value?.content.toString()}`] : [];
    }),
  );
}

function join(parts: string[]): string {
  return parts.join(', ').slice(0, MAX_CHARACTERS);
}
