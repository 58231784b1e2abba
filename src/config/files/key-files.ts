import { createSecretKey, type KeyObject } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { errorCode, readText, FileReadFailure } from './files.js';

/** Minimum size of the log secret. It is the size of a SHA-256 digest, so a longer secret is no stronger. */
const SECRET_BYTES = 32;
/** Matches the base64 of exactly 32 bytes. */
const BASE64_SECRET = /^[A-Za-z0-9+/]{43}=$/;
/** Matches the sample secrets in docs/run/encryption.md, which are public and therefore refused. */
const SAMPLE_SECRET = /^(GZDHyWCWKUbV|7xUK6PMGGIw9)/;
const KEY_LINE = /^(value|row) ([\w.-]{1,32}): *(\S+)$/;
const LOST_LINE = /^lost: *([0-9a-f]{16})$/;

/**
 * The result of reading a key file. `keys` is set only if there are no faults. A fault names a line, and
 * never quotes it.
 */
export interface KeyFile<Keys> {
  keys?: Keys;
  faults: string[];
}

export interface NamedSecret {
  name: string;
  /** A KeyObject, because it does not show its bytes when it is printed. */
  secret: KeyObject;
}

/** Content of `encryption.key_file`. */
export interface EncryptionSecrets {
  /** The first secret encrypts; the others decrypt older values. */
  values: NamedSecret[];
  /** Hashes session keys into the keys of rows. */
  row: NamedSecret;
  /** Ids of value keys that the operator has declared lost, in hexadecimal. */
  lost: string[];
}

interface KeyLine extends NamedSecret {
  number: number;
  kind: string;
}

/** Reads and parses a key file. An unreadable file is returned as a fault, not thrown. */
export function readEncryptionKeys(file: string): KeyFile<EncryptionSecrets> {
  const text = readText(file);
  return text instanceof FileReadFailure
    ? { faults: [`the file ${text.reason}`] }
    : parseEncryptionKeys(text);
}

/** Returns whether two key files have the same row secret: sessions would then be in the same rows. */
export function haveCommonRows(one: string, two: string): boolean {
  if (one === two) return true;
  const [row, other] = [one, two].map((file) => readEncryptionKeys(file).keys?.row);
  return row !== undefined && other !== undefined && row.secret.equals(other.secret);
}

/** Reads `log_key_file`: text or bytes, without a newline at the end. */
export function readLogSecret(file: string): KeyFile<Buffer> {
  try {
    const bytes = readFileSync(file);
    const secret = bytes.subarray(0, bytes.at(-1) === 0x0a ? -1 : undefined);
    if (secret.length < SECRET_BYTES) return { faults: [`the secret is shorter than ${SECRET_BYTES} bytes`] };
    return { keys: secret, faults: [] };
  } catch (error) {
    return { faults: [`the file cannot be read (${errorCode(error)})`] };
  }
}

/**
 * Parses the text of a key file (docs/run/encryption.md). It has one `row NAME: SECRET` line, at least one
 * `value NAME: SECRET` line, and any number of `lost: ID` lines. Empty lines and `#` comments are ignored.
 */
export function parseEncryptionKeys(text: string): KeyFile<EncryptionSecrets> {
  const faults: string[] = [];
  const lines: KeyLine[] = [];
  const lost: string[] = [];
  for (const [index, line] of text.split(/\r?\n/).entries()) {
    if (/^\s*(#.*)?$/.test(line)) continue;
    const parsed = parseKeyLine(line, index + 1);
    if (typeof parsed === 'string') faults.push(parsed);
    else if ('lostId' in parsed) lost.push(parsed.lostId);
    else lines.push(parsed);
  }
  const ofKind = (kind: string) => lines.filter((line) => line.kind === kind);
  const [values, rows] = [ofKind('value'), ofKind('row')];
  // A line that cannot be read may be the one that seems to be missing.
  if (faults.length === 0) {
    if (values.length === 0) faults.push('there is no `value` line');
    if (rows.length === 0) faults.push('there is no `row` line');
  }
  if (rows.length > 1)
    faults.push('there is more than one `row` line; use `previous` to change the row secret');
  faults.push(...lines.flatMap((line, index) => findDuplicates(line, lines.slice(0, index))));
  if (faults.length > 0) return { faults };
  return { keys: { values, row: rows[0]!, lost }, faults };
}

/** Returns the content of a line, or the message of its fault as a string. */
function parseKeyLine(line: string, number: number): KeyLine | { lostId: string } | string {
  const [, lostId] = LOST_LINE.exec(line) ?? [];
  if (lostId) return { lostId };
  const [, kind, name, secret] = KEY_LINE.exec(line) ?? [];
  if (!kind || !name || !secret)
    return `line ${number} is not \`value NAME: SECRET\`, \`row NAME: SECRET\` or \`lost: ID\` (16 hexadecimal digits)`;
  if (!BASE64_SECRET.test(secret)) return `line ${number}: the secret is not the base64 of 32 bytes`;
  if (SAMPLE_SECRET.test(secret))
    return `line ${number}: the secret is a public sample; use openssl rand -base64 32`;
  return { number, kind, name, secret: createSecretKey(Buffer.from(secret, 'base64')) };
}

/**
 * Returns a fault for a secret or name that an earlier line has too. A secret must not serve two purposes,
 * and a name must not mean two secrets.
 */
function findDuplicates(line: KeyLine, earlier: readonly KeyLine[]): string[] {
  const faults: string[] = [];
  const sameSecret = earlier.find(({ secret }) => secret.equals(line.secret));
  const sameName = earlier.find(({ name, kind }) => name === line.name && kind === line.kind);
  if (sameSecret) faults.push(`line ${line.number}: the same secret as in line ${sameSecret.number}`);
  if (sameName) faults.push(`line ${line.number}: the same name as in line ${sameName.number}`);
  return faults;
}
