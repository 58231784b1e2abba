import { parseFields } from './certificate-fields.js';

/** The field `[0]` of the extension. */
const KEY_ID_TAG = 0x80;

/** The usual identifier has 20 bytes, but the standard sets no limit. */
const MAX_BYTES = 32;

/**
 * Returns the identifier of the key that has signed a certificate (RFC 5280 section 4.2.1.1), which Node.js
 * does not expose. It tells apart two authorities with the same name. The form is that of OpenSSL, such as
 * `0A:1B:…`. The result is empty if the certificate has no readable identifier.
 */
export function authorityKeyId(der: Buffer): string {
  try {
    const keyId = parseFields(der)
      .extension('authorityKeyId')
      .find(({ tag }) => tag === KEY_ID_TAG);
    const hex = keyId?.content.toString('hex', 0, MAX_BYTES) ?? '';
    return hex.toUpperCase().replace(/..(?!$)/g, '$&:');
  } catch {
    // OpenSSL also accepts lengths that are not DER.
    return '';
  }
}
