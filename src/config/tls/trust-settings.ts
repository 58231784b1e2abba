import { childrenOf, splitElements } from './der.js';

/** The tags of the two lists in OpenSSL's X509_CERT_AUX: a SEQUENCE, and `[0]`. */
const TAGS = { trust: 0x30, reject: 0xa0 };

/** The bit of a tag that marks nested elements. OpenSSL reads a list whether or not it has this bit. */
const CONSTRUCTED = 0x20;

/** The trusted and the rejected purposes of a certificate: object identifiers, as DER in hex. */
type TrustSettings = Partial<Record<keyof typeof TAGS, string[]>>;

/**
 * Parses the bytes that follow the certificate in a `TRUSTED CERTIFICATE` block (X509_CERT_AUX in OpenSSL),
 * which X509Certificate validates but does not expose. Throws for a length that is not DER.
 */
export function parseTrustSettings(der: Buffer): TrustSettings {
  const fields = childrenOf(splitElements(der)[0]);
  const readPurposes = (tag: number) => {
    const list = fields.find((field) => (field.tag | CONSTRUCTED) === tag);
    return list && childrenOf(list).map(({ content }) => content.toString('hex'));
  };
  return { trust: readPurposes(TAGS.trust), reject: readPurposes(TAGS.reject) };
}
