import { X509Certificate } from 'node:crypto';

const CERTIFICATE_BEGIN = /-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----/g;
/** Matches the text through the next END line of a certificate. OpenSSL reads this much at a time. */
const THROUGH_CERTIFICATE = /[^]*?-----END (?:X509 |TRUSTED )?CERTIFICATE-----[^\n]*\n?/gy;

/** The start of anything that is meant to have certificates, even if OpenSSL would skip it. */
const ANY_BEGIN = /BEGIN (?:(?:X509 |TRUSTED )?CERTIFICATE(?! REQUEST)|PKCS7)|^-----B?E?G?I?(?![^])/gim;

/** Removes the lines that begin with `#`, such as those of a retired certificate. */
export function withoutComments(pem: string): string {
  return pem.replace(/^\uFEFF?[ \t]*#.*\r?\n?/gm, '');
}

/**
 * Returns all certificates of a PEM text, and skips comments and other blocks. Throws an Error with the cause
 * if there is none, or if one is unreadable. node:tls would silently use only the certificates before it.
 */
export function parseCertificates(text: string): X509Certificate[] {
  const pem = withoutComments(text);
  const blocks = pem.match(THROUGH_CERTIFICATE) ?? [];
  const certificates = blocks.map((block, index) => parseBlock(block, `certificate ${index + 1}`));
  const rest = pem.slice(blocks.join('').length);
  if (isUtf16(rest)) throw new Error('has text in UTF-16; save it as ASCII');
  if (rest.split('-----BEGIN').length > rest.split(/-----END [\w ]+-----/).length)
    throw new Error('has a last block without an END line');
  if (certificates.length === 0)
    throw new Error('has no certificate in PEM format; pass the text of the file, not its path or DER');
  if ((pem.match(ANY_BEGIN) ?? []).length > certificates.length)
    throw new Error('has a block in PKCS#7, or one that does not begin with -----BEGIN CERTIFICATE-----');
  return certificates;
}

function parseBlock(block: string, name: string): X509Certificate {
  if (isUtf16(block)) throw new Error('has text in UTF-16; save it as ASCII');
  if (/-----\r[^\r\n]/.test(block)) throw new Error('has lines that end with CR alone; use LF or CRLF');
  if (/-----END .*-----BEGIN/.test(block))
    throw new Error(`lacks a line break between an END line and a BEGIN line, at ${name}`);
  if ((block.match(CERTIFICATE_BEGIN) ?? []).length > 1) throw new Error(`lacks the END line of ${name}`);
  try {
    return new X509Certificate(block);
  } catch {
    throw new Error(`has an unreadable ${name}; check its lines for indentation, damage and missing breaks`);
  }
}

function isUtf16(text: string): boolean {
  return text.includes([...'-----BEGIN'].join('\0'));
}
