import { hash, X509Certificate } from 'node:crypto';
import { isHostName, isIdentityUri } from '../../config/addresses.js';

/** Names of a client, from its certificate or from a proxy that forwards them. */
export interface ClientNames {
  uris: string[];
  dns: string[];
}

/**
 * One subject alternative name. Node.js writes `DNS:a, URI:b`, and a name that contains a separator as a JSON
 * string.
 */
const ALTERNATIVE_NAME = /([^:,]+):("(?:[^"\\]|\\.)*"|[^,"]*)(?:, |$)/gy;

/** One pair of `x-forwarded-client-cert`, with the separator behind it. */
const FORWARDED_PAIR = /\s*([A-Za-z]+)=(?:"((?:[^"\\]|\\.)*)"\s*|([^",;]*))(;|$)/y;

/** The order in which Envoy writes the pairs: all others, at most one URI, and DNS names. */
const FORWARDED_ORDER = /^((?!uri;|dns;)[a-z]+;)*(uri;)?(dns;)*$/i;

/** The names in forwarded certificates, by hash. Parsing one takes longer than a whole request. */
const forwardedCertificates = new Map<string, ClientNames | undefined>();
/** Maximum number of entries in `forwardedCertificates`. A full cache is emptied. */
const MAX_FORWARDED_CERTIFICATES = 1_024;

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
    addName(names, type, value.startsWith('"') ? (JSON.parse(value) as string) : value);
  }
  return parsedLength === subjectAltName.length ? names : undefined;
}

/**
 * Reads `x-forwarded-client-cert` as Envoy writes it with SANITIZE_SET: one element of semicolon-separated
 * `Key=Value` pairs. Envoy does not quote names, so a name can look like more pairs, or like another element.
 * Only `Cert` is unambiguous, and it comes before the names. Returns undefined for any other format.
 */
export function parseForwardedHeader(header: string): ClientNames | undefined {
  const pairs = parsePairs(header);
  if (!pairs || !FORWARDED_ORDER.test(pairs.map(([key]) => `${key};`).join(''))) return undefined;
  const [, certificate] = pairs.find(([key]) => /^cert$/i.test(key)) ?? [];
  if (certificate !== undefined) return parseForwardedCertificate(certificate);
  const names: ClientNames = { uris: [], dns: [] };
  for (const [key, value] of pairs) addName(names, key, value);
  return names;
}

function parsePairs(header: string): [key: string, value: string][] | undefined {
  const pairs: [string, string][] = [];
  FORWARDED_PAIR.lastIndex = 0;
  for (;;) {
    const [, key, quoted, plain = '', separator] = FORWARDED_PAIR.exec(header) ?? [];
    if (key === undefined) return undefined;
    pairs.push([key, quoted?.replace(/\\(.)/g, '$1') ?? plain]);
    if (separator === '') return pairs;
  }
}

/** @param encoded a PEM text with percent-encoding */
function parseForwardedCertificate(encoded: string): ClientNames | undefined {
  const id = hash('sha256', encoded);
  if (forwardedCertificates.has(id)) return forwardedCertificates.get(id);
  try {
    const names = parseCertificateNames(new X509Certificate(decodeURIComponent(encoded)));
    if (forwardedCertificates.size >= MAX_FORWARDED_CERTIFICATES) forwardedCertificates.clear();
    forwardedCertificates.set(id, names);
    return names;
  } catch {
    return undefined;
  }
}

function addName({ uris, dns }: ClientNames, type: string, name: string): void {
  if (name === '') return;
  if (/^uri$/i.test(type)) uris.push(name);
  if (/^dns$/i.test(type)) dns.push(name);
}
