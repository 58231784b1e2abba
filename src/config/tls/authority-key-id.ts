import { type DerElement, splitElements } from './der.js';

/** The object identifier 2.5.29.35 of the extension, as DER. */
const AUTHORITY_KEY_ID = Buffer.from('551d23', 'hex');

/** The field `[3]` of a certificate, and the field `[0]` of the extension. */
const TAGS = { extensions: 0xa3, keyId: 0x80 };

/** The usual identifier has 20 bytes, but the standard sets no limit. */
const MAX_BYTES = 32;

/**
 * Returns the identifier of the key that has signed a certificate (RFC 5280 section 4.2.1.1), which Node.js
 * does not expose. It tells apart two authorities with the same name. The form is that of OpenSSL, such as
 * `0A:1B:…`. The result is empty if the certificate has no readable identifier.
 */
export function authorityKeyId(der: Buffer): string {
  try {
    const [certificate] = splitElements(der);
    const [signed] = childrenOf(certificate);
    const [extensions] = childrenOf(childrenOf(signed).find(({ tag }) => tag === TAGS.extensions));
    const extension = childrenOf(extensions).find((each) =>
      childrenOf(each)[0]?.content.equals(AUTHORITY_KEY_ID),
    );
    const [value] = childrenOf(childrenOf(extension).at(-1));
    const keyId = childrenOf(value).find(({ tag }) => tag === TAGS.keyId);
    const hex = keyId?.content.toString('hex', 0, MAX_BYTES) ?? '';
    return hex.toUpperCase().replace(/..(?!$)/g, '$&:');
  } catch {
    // OpenSSL also accepts lengths that are not DER.
    return '';
  }
}

function childrenOf(element: DerElement | undefined): DerElement[] {
  return element ? splitElements(element.content) : [];
}
