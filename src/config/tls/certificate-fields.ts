import { childrenOf, type DerElement, splitElements } from './der.js';

/** The optional fields `[0]` and `[3]` of a certificate. */
const TAGS = { version: 0xa0, extensions: 0xa3 };

/** The object identifiers of extensions, as DER in hex. */
const EXTENSIONS = { subjectAltName: '551d11', authorityKeyId: '551d23' };

export interface CertificateFields {
  issuer: DerElement | undefined;
  subject: DerElement | undefined;
  /** Returns the elements in the SEQUENCE of an extension, and none if the extension is missing. */
  extension: (name: keyof typeof EXTENSIONS) => DerElement[];
}

/** Finds fields of a certificate (RFC 5280 section 4.1). Throws for a length that is not DER. */
export function parseFields(der: Buffer): CertificateFields {
  const [signed] = childrenOf(splitElements(der)[0]);
  const fields = childrenOf(signed).filter(({ tag }) => tag !== TAGS.version);
  const [, , issuer, , subject] = fields;
  const [extensions] = childrenOf(fields.find(({ tag }) => tag === TAGS.extensions));
  const extension: CertificateFields['extension'] = (name) => {
    const parts = childrenOf(extensions)
      .map(childrenOf)
      .find(([id]) => id?.content.toString('hex') === EXTENSIONS[name]);
    return childrenOf(childrenOf(parts?.at(-1))[0]);
  };
  return { issuer, subject, extension };
}
