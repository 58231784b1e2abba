import { FileReadFailure, MAX_FILE_BYTES, readBytes } from '../files/files.js';

/** Matches a block whose first line is commented out, which OpenSSL skips too, and every other comment. */
const COMMENT = /^[^\S\r\n]*#(?:[# \t]*-----BEGIN [^-]*-----[^-]*-----END [^-]*-----|.*)/gm;
/**
 * Matches a block, and captures its label, the headers of an encrypted key in the traditional format of
 * OpenSSL, and its base64.
 */
const BLOCK =
  /-----BEGIN ([A-Z\d ]{1,40})-----(\s*Proc-Type: 4,ENCRYPTED\s+DEK-Info: \S+\s)?([A-Za-z\d+/=\s]*)-----END \1-----/g;
/** Stands for a block in the rest of the text. A file with this character has been refused as binary. */
const PLACEHOLDER = '\0';

/**
 * The signs of a damaged block, which are searched for after each intact block has become a PLACEHOLDER. The
 * number of the line is appended to each reason.
 */
const FAULTS: [pattern: RegExp, reason: string][] = [
  [
    /-----BEGIN [A-Z\d ]{1,40}-----/,
    'has a block without its `-----END`, or with other text than base64, from line',
  ],
  // A first or last line with wrong dashes, or base64 outside of a block.
  // That of a certificate begins with MII.
  [
    /\p{Dash}(BEGIN|END)\s[A-Z\d ]{0,40}(CERTIFICATE|KEY|CRL|PKCS7)\p{Dash}|\bMII[A-Za-z\d+/]{57}/u,
    'has a block with a damaged or missing `-----BEGIN`, in line',
  ],
  // Text that has a line in common with the PLACEHOLDER after it.
  [/[^\s\0][^\S\r\n]*\0/, 'has text before `-----BEGIN` (only `#` comments a block out), in line'],
];

const BINARY =
  'is binary, as DER, PKCS #12 and UTF-16 are (`openssl x509` and `openssl pkey` convert DER with `-inform DER`)';

/**
 * Reads a PEM file, and returns its blocks in the strict form of RFC 7468, without any other text. Returns a
 * failure instead of throwing. The failure never quotes the file, which may contain a private key.
 *
 * OpenSSL silently skips a block that does not begin at the start of a line. Here, a block counts whatever
 * white space it has, unless it is commented out with `#`. A damaged block is a failure.
 */
export function readPem(file: string): string | FileReadFailure {
  const bytes = readBytes(file, { maxBytes: MAX_FILE_BYTES.pem });
  if (bytes instanceof FileReadFailure) return bytes;
  // Text between the blocks may have any encoding that extends ASCII.
  if (bytes.some((byte) => byte < 0x09)) return new FileReadFailure(BINARY);
  const text = bytes.toString().replace(COMMENT, lineBreaksOf);
  const rest = text.replace(BLOCK, (block) => PLACEHOLDER + lineBreaksOf(block));
  for (const [pattern, reason] of FAULTS) {
    const index = rest.search(pattern);
    if (index >= 0) return new FileReadFailure(`${reason} ${rest.slice(0, index).split(/\r\n?|\n/).length}`);
  }
  return [...text.matchAll(BLOCK)].map(formatBlock).join('');
}

/** Like `readPem`, but throws a failure as an error. */
export function requirePem(file: string): string {
  const pem = readPem(file);
  if (pem instanceof FileReadFailure) throw new Error(`a PEM file ${pem.reason}`);
  return pem;
}

/** Returns the labels of the blocks in a result of `readPem`, such as `CERTIFICATE`, each once. */
export function labelsOf(pem: string): string[] {
  return [...new Set(pem.match(/(?<=^-----BEGIN ).*(?=-----$)/gm))];
}

/** Returns only the line breaks of a text. In its place, they keep the numbers of later lines. */
function lineBreaksOf(text: string): string {
  return text.replace(/[^\r\n]+/g, '');
}

/**
 * Writes a match of BLOCK with lines of 64 characters. A key with the headers of encryption gets `ENCRYPTED`
 * in its label instead, because Kask only has to recognize such a key.
 */
function formatBlock([, written, encryptionHeaders, base64 = '']: RegExpExecArray): string {
  const label = encryptionHeaders ? `ENCRYPTED ${written}` : written;
  const lines = base64.replace(/\s+/g, '').replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
}
