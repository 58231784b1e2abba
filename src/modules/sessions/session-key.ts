import { Problem } from '../../http/problems/problem.js';
import { withoutQuery } from '../../http/base-uris.js';

/** Below the limits of the stores: 65,535 bytes in Cassandra, 1,978 in LMDB. */
const MAX_KEY_BYTES = 1024;

const QUERY = new Problem('bad_request', 'A query string is not allowed here');
const NO_KEY = new Problem('not_found', 'There is no key in the path');
const SEVERAL_SEGMENTS = new Problem('not_found', 'A key is one path segment; write a slash in it as %2F');
const BAD_ESCAPE = new Problem('bad_request', 'The key has a percent sign without two hexadecimal digits');
const BAD_UTF8 = new Problem('bad_request', 'The key is not valid UTF-8');
const NUL = new Problem('bad_request', 'The key contains a NUL character');
const TOO_LONG = new Problem('bad_request', `The key is longer than ${MAX_KEY_BYTES} bytes`);

/**
 * Parses the request target after the base URI: one path segment, percent-decoded once (RFC 3986 section 2.1), so `%2F` is
 * part of the key. Throws a Problem, which does not contain the key.
 */
export function parseSessionKey(rest: string): string {
  const segment = withoutQuery(rest);
  // An empty query string is accepted, as by the Go service that Kask replaces.
  if (rest.length > segment.length + 1) throw QUERY;
  if (segment === '') throw NO_KEY;
  if (segment.includes('/')) throw SEVERAL_SEGMENTS;
  let key: string;
  try {
    key = decodeURIComponent(segment);
  } catch {
    throw /%(?![0-9a-f]{2})/i.test(segment) ? BAD_ESCAPE : BAD_UTF8;
  }
  if (key.includes('\0')) throw NUL;
  if (Buffer.byteLength(key) > MAX_KEY_BYTES) throw TOO_LONG;
  return key;
}
