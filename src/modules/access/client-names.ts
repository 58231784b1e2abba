import type { X509Certificate } from 'node:crypto';
import { isHostName, isIdentityUri } from '../../config/addresses.js';

/** The subject alternative names in the certificate of a client. */
export interface ClientNames {
  uris: string[];
  dns: string[];
}

/**
 * One subject alternative name. Node.js writes `DNS:a, URI:b`, and a name that contains a separator as a JSON
 * string.
 */
const ALTERNATIVE_NAME = /([^:,]+):("(?:[^"\\]|\\.)*"|[^,"]*)(?:, |$)/gy;

/**
 * Returns the names that identify a client: its URI, as in SPIFFE, or else each DNS name in lower case. The
 * common name does not count (RFC 9525 section 2).
 *
 * A certificate with two URIs is ambiguous, and identifies no client (SPIFFE X509-SVID section 2). A name
 * that lacks the form of its type is ignored: otherwise `DNS:spiffe://…` would evade the name constraints
 * that an authority has for URIs.
 */
export function selectIdentities({ uris, dns }: ClientNames): string[] {
  if (uris.length > 1) return [];
  return uris.length === 1
    ? uris.filter(isIdentityUri)
    : dns.filter(isHostName).map((name) => name.toLowerCase());
}

/**
 * Parses the subject alternative names of a certificate. Returns undefined if any part has an unknown format,
 * because part of one name could then be mistaken for another name.
 */
export function parseCertificateNames({
  subjectAltName = '',
}: Pick<X509Certificate, 'subjectAltName'>): ClientNames | undefined {
  const names: ClientNames = { uris: [], dns: [] };
  let parsedLength = 0;
  for (const [match, type = '', value = ''] of subjectAltName.matchAll(ALTERNATIVE_NAME)) {
    parsedLength += match.length;
    const name = value.startsWith('"') ? (JSON.parse(value) as string) : value;
    if (name && type === 'URI') names.uris.push(name);
    if (name && type === 'DNS') names.dns.push(name);
  }
  return parsedLength === subjectAltName.length ? names : undefined;
}
