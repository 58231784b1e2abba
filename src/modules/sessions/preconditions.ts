import { hash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { NamespaceConfig } from '../../config/namespaces.js';
import { Problem } from '../../http/problem.js';
import type { Condition } from '../storage/session-store.js';

/** Characters of an entity tag, each of 6 bits: enough to rule out collisions. */
const TAG_LENGTH = 22;

/** One entity tag of a list (RFC 9110 section 8.8.3) and the comma behind it. Lists may have empty elements (section 5.6.1). */
const LIST_ELEMENT = /[ \t]*(?:((?:W\/)?"[\x21\x23-\x7e\x80-\xff]*")[ \t]*)?(?:,|$)/y;

export const PRECONDITION_FAILED = new Problem('precondition_failed');
const BOTH_HEADERS = new Problem('bad_request', 'A write cannot have both If-Match and If-None-Match');
const NOT_STAR = new Problem('bad_request', 'The If-None-Match of a write must be *');
const NOT_CREATING = new Problem('bad_request', 'PATCH and DELETE do not support If-None-Match');

/** The strong validator of a value (RFC 9110 section 8.8.1): the first characters of its SHA-256 in base64url. */
export function entityTagOf(value: Buffer): string {
  return `"${hash('sha256', value, 'base64url').slice(0, TAG_LENGTH)}"`;
}

/** Whether the client has the current value already. Throws the 412 if `If-Match` has another one (RFC 9110 section 13.2.2). */
export function isNotModified(headers: IncomingHttpHeaders, tag: string): boolean {
  const match = headers['if-match'];
  const noneMatch = headers['if-none-match'];
  if (match !== undefined && !includes(parseTags('If-Match', match), tag)) throw PRECONDITION_FAILED;
  if (noneMatch === undefined) return false;
  const tags = parseTags('If-None-Match', noneMatch);
  return includes(tags, tag) || includes(tags, `W/${tag}`);
}

/**
 * The condition of a write. All writes in an atomic namespace are lightweight transactions, so without preconditions it is
 * `any`. Other namespaces accept only `If-Match: *`, for PUT and POST.
 */
export function conditionOf(
  headers: IncomingHttpHeaders,
  { name, atomic }: Pick<NamespaceConfig, 'name' | 'atomic'>,
  { canCreate = false } = {},
): Condition | undefined {
  const match = headers['if-match'];
  const noneMatch = headers['if-none-match'];
  if (match === undefined && noneMatch === undefined) return atomic ? 'any' : undefined;
  if (canCreate && match === '*' && noneMatch === undefined) return 'present';
  if (!atomic) throw new Problem('not_atomic', `The namespace ${name} is not declared atomic`);
  if (match === undefined) {
    if (!canCreate) throw NOT_CREATING;
    if (noneMatch !== '*') throw NOT_STAR;
    return 'absent';
  }
  if (noneMatch !== undefined) throw BOTH_HEADERS;
  if (match === '*') return 'present';
  const tags = parseTags('If-Match', match);
  return (value) => includes(tags, entityTagOf(value));
}

function includes(tags: string[], tag: string): boolean {
  return tags[0] === '*' || tags.includes(tag);
}

/** Returns the tags with their quotes, or `['*']`. */
function parseTags(header: string, text: string): string[] {
  if (text === '*') return ['*'];
  const tags: string[] = [];
  LIST_ELEMENT.lastIndex = 0;
  while (LIST_ELEMENT.lastIndex < text.length) {
    const element = LIST_ELEMENT.exec(text);
    if (!element) break;
    if (element[1] !== undefined) tags.push(element[1]);
  }
  if (LIST_ELEMENT.lastIndex === text.length && tags.length > 0) return tags;
  throw new Problem('bad_request', `${header} must be * or a list of entity tags in double quotes`);
}
