import { createRequire } from 'node:module';
import type * as Schema from '@peculiar/asn1-schema';
import type * as X509 from '@peculiar/asn1-x509';

/** The fields of a certificate revocation list that OpenSSL evaluates and Node.js does not expose. */
export interface RevocationList {
  /** Encoded name of the authority, by which OpenSSL finds its list. */
  issuer: Buffer;
  /** When the authority issued the list, as Unix time in milliseconds. */
  thisUpdate: number;
  /**
   * When the list expires, as Unix time in milliseconds; Infinity if it does not. OpenSSL then refuses every
   * certificate of the authority.
   */
  nextUpdate: number;
}

/**
 * Turns off the size limits of the ASN.1 parser, which refuse a list of a few thousand certificates. This is
 * safe, because the lists come from the operator.
 */
const UNLIMITED = { berOptions: { maxNodes: Infinity, maxContentLength: Infinity } };

/** Parses a list of RFC 5280 section 5.1. Throws for anything else. */
export function parseRevocationList(der: Buffer): RevocationList {
  const { AsnConvert, CertificateList } = loadParser();
  const { issuer, thisUpdate, nextUpdate } = AsnConvert.parse(der, CertificateList, UNLIMITED).tbsCertList;
  return {
    issuer: Buffer.from(AsnConvert.serialize(issuer)),
    thisUpdate: thisUpdate.getTime().getTime(),
    nextUpdate: nextUpdate?.getTime().getTime() ?? Infinity,
  };
}

/** Returns the subject of a certificate as it is encoded (RFC 5280 section 4.1). */
export function encodedSubject(der: Buffer): Buffer {
  const { AsnConvert, Certificate } = loadParser();
  return Buffer.from(AsnConvert.serialize(AsnConvert.parse(der, Certificate).tbsCertificate.subject));
}

/**
 * Parses the bytes that follow the certificate in a `TRUSTED CERTIFICATE` block (X509_CERT_AUX in OpenSSL).
 * Returns the object identifiers of the trusted and the rejected purposes.
 */
export function parseTrustSettings(der: Buffer): { trust?: string[]; reject?: string[] } {
  if (der.length === 0) return {};
  const { AsnConvert, AsnProp, AsnPropTypes } = loadParser();
  const purposes = { type: AsnPropTypes.ObjectIdentifier, repeated: 'sequence', optional: true } as const;
  class TrustSettings {
    @AsnProp(purposes) trust?: string[];
    @AsnProp({ ...purposes, context: 0, implicit: true }) reject?: string[];
    @AsnProp({ type: AsnPropTypes.Utf8String, optional: true }) alias?: string;
    @AsnProp({ type: AsnPropTypes.OctetString, optional: true }) keyId?: ArrayBuffer;
  }
  return AsnConvert.parse(der, TrustSettings);
}

/**
 * Loads the ASN.1 packages on first use, because most configurations do not need them. Uses `require`
 * instead of `import()`, because settings are read synchronously.
 */
function loadParser(): typeof Schema & typeof X509 {
  const load = createRequire(import.meta.url);
  return {
    ...(load('@peculiar/asn1-schema') as typeof Schema),
    ...(load('@peculiar/asn1-x509') as typeof X509),
  };
}
