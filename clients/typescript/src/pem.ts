// Reads PEM by the rules of the service's src/config/tls/pem.ts. node:tls silently skips a block that does
// not begin a line, and ignores all certificates after a damaged one.
import { X509Certificate } from 'node:crypto';

/** Matches a block whose first line is commented out, and every other comment. */
const COMMENT = /^[^\S\r\n]*#(?:[# \t]*-----BEGIN [^-]*-----[^-]*-----END [^-]*-----|.*)/gm;
/** Captures the label, the cipher of an encrypted key in OpenSSL's traditional format, and the base64. */
const BLOCK =
  /-----BEGIN ([A-Z\d ]{1,40})-----(?:\s*Proc-Type: 4,ENCRYPTED\s+DEK-Info: (\S+)\s)?([A-Za-z\d+/=\s]*)-----END \1-----/g;

/** The signs of a damaged block, in a text in which each intact block has become a NUL. */
const FAULTS: [pattern: RegExp, reason: string][] = [
  [/-----BEGIN [A-Z\d ]{1,40}-----/, 'has a block without its END line, or with other text than base64'],
  [
    /\p{Dash}(BEGIN|END)\s[A-Z\d ]{0,40}(CERTIFICATE|KEY|CRL|PKCS7)\p{Dash}|\bMII[A-Za-z\d+/]{57}|-----B[A-Z\d ]*$/u,
    'has a block with a damaged or missing BEGIN line',
  ],
  [/[^\s\0][^\S\r\n]*\0/, 'has text before -----BEGIN; only # comments a block out'],
];

/** Returns the intact blocks in the strict form of RFC 7468, whatever white space they have. */
export function blocksOf(pem: string): string[] {
  return [...pem.replace(COMMENT, '').matchAll(BLOCK)].map(([, label, cipher, base64 = '']) => {
    const headers = cipher ? `Proc-Type: 4,ENCRYPTED\nDEK-Info: ${cipher}\n\n` : '';
    const lines = base64.replace(/\s+/g, '').replace(/.{1,64}/g, '$&\n');
    return `-----BEGIN ${label}-----\n${headers}${lines}-----END ${label}-----\n`;
  });
}

/** Returns the blocks of all certificates. Throws an Error if there is none, or if one is damaged. */
export function certificatesOf(pem: string): string[] {
  if (pem.includes('\0')) throw new Error('is binary, as DER and UTF-16 are; save it as PEM in ASCII');
  const rest = pem.replace(COMMENT, '').replace(BLOCK, '\0');
  for (const [pattern, reason] of FAULTS) if (pattern.test(rest)) throw new Error(reason);
  const all = blocksOf(pem);
  if (all.some((block) => /^-----BEGIN (PKCS7|CMS)-/.test(block))) throw new Error('has a block in PKCS#7');
  const blocks = all.filter((block) => /^-----BEGIN (TRUSTED |X509 )?CERTIFICATE-/.test(block));
  if (blocks.length === 0) throw new Error('has no certificate in PEM format; pass its text, not its path');
  for (const [index, block] of blocks.entries())
    try {
      new X509Certificate(block);
    } catch {
      throw new Error(`has an unreadable certificate ${index + 1}`);
    }
  return blocks;
}
