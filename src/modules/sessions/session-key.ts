import { ProblemException } from '../../http/problems/problem.exception.js';

/** The longest session key, in bytes of UTF-8. Cassandra would take 65,535. */
const MAX_KEY_BYTES = 1024;

const QUERY = new ProblemException('bad_request', 'A query string is not allowed here');
const NO_KEY = new ProblemException('not_found', 'There is no key in the path');
const SEVERAL_SEGMENTS = new ProblemException(
  'not_found',
  'A key is one path segment; write a slash in it as %2F',
);
const BAD_ESCAPE = new ProblemException(
  'bad_request',
  'The key has a percent sign without two hexadecimal digits',
);
const BAD_UTF8 = new ProblemException('bad_request', 'The key is not valid UTF-8');
const NUL = new ProblemException('bad_request', 'The key contains a NUL character');
const TOO_LONG = new ProblemException('bad_request', `The key is longer than ${MAX_KEY_BYTES} bytes`);

/**
 * Throws a ProblemException if a decoded key is empty (404), too long or contains NUL (400). No problem in
 * this file contains the key.
 */
export function validateKey(key: string): void {
  if (key === '') throw NO_KEY;
  if (key.includes('\0')) throw NUL;
  if (Buffer.byteLength(key) > MAX_KEY_BYTES) throw TOO_LONG;
}

/**
 * Throws the 400 if a request target has a query string: the router would take `a?b` for the key `a`. An
 * empty query string is accepted, as by the Go service.
 */
export function assertNoQuery(target: string): void {
  if (/\?./s.test(target)) throw QUERY;
}

/**
 * Returns the error that explains why the router has found no route. `segment` is the path after the base
 * URI, still percent-encoded.
 */
export function explainUnroutedKey(segment: string): Error {
  if (segment.includes('/')) return SEVERAL_SEGMENTS;
  try {
    decodeURIComponent(segment);
  } catch {
    return /%(?![0-9a-f]{2})/i.test(segment) ? BAD_ESCAPE : BAD_UTF8;
  }
  // The key is valid, and a 404 would look like an absent session.
  return new Error('The route for sessions is missing');
}
