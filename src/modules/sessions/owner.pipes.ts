import type { IncomingHttpHeaders } from 'node:http';
import { Injectable, type PipeTransform } from '@nestjs/common';
import type { Exchange } from '../../http/exchange.js';
import { ProblemException } from '../../http/problems/problem.exception.js';
import type { Ownership } from '../owners/owner-index.js';
import type { OwnerQuery } from '../owners/owners.service.js';
import { requireSession } from './session-param.decorator.js';

export const MAX_OWNER_BYTES = 1024;

const NOT_BOOLEAN = new ProblemException('bad_request', 'Kask-Final must be true or false');
const LONG_OWNER = new ProblemException('bad_request', `Kask-Owner is longer than ${MAX_OWNER_BYTES} bytes`);
const NO_OWNER = new ProblemException('bad_request', 'Kask-Owner is missing or empty');
const WRONG_PREFIX = new ProblemException('bad_request', 'The key does not begin with Kask-Prefix');
const NO_PATTERN = new ProblemException('bad_request', 'The key must be a prefix, followed by *');

/** Parses a request that lists or ends the sessions of an owner. Throws the 400 for an invalid one. */
@Injectable()
export class OwnerQueryPipe implements PipeTransform<Exchange, OwnerQuery & { except: string[] }> {
  transform(exchange: Exchange): OwnerQuery & { except: string[] } {
    const { key, namespace } = requireSession(exchange);
    if (!key.endsWith('*')) throw NO_PATTERN;
    const owner = parseOwner(exchange.headers);
    if (!owner) throw NO_OWNER;
    const keys = String(exchange.headers['kask-except'] ?? '').split(',');
    const except = keys.map((text) => decode('Kask-Except', text.trim()));
    return { owner, prefix: key.slice(0, -1), baseUri: namespace.base_uri, except };
  }
}

/** Parses the headers with which a write or renewal names an owner. Throws the 400 for an invalid one. */
export function parseOwnership(exchange: Exchange): Ownership | undefined {
  const { headers } = exchange;
  const [owner, isFinal] = [parseOwner(headers), parseFinal(headers)];
  if (owner === undefined) return undefined;
  const prefix = decode('Kask-Prefix', String(headers['kask-prefix'] ?? ''));
  if (!requireSession(exchange).key.startsWith(prefix)) throw WRONG_PREFIX;
  return { owner, prefix, isFinal };
}

/** Throws the 400 for an invalid `Kask-Final`. */
export function parseFinal({ 'kask-final': final = 'false' }: IncomingHttpHeaders): boolean {
  if (final !== 'true' && final !== 'false') throw NOT_BOOLEAN;
  return final === 'true';
}

function parseOwner({ 'kask-owner': text }: IncomingHttpHeaders): string | undefined {
  if (text === undefined) return undefined;
  const owner = decode('Kask-Owner', String(text));
  if (Buffer.byteLength(owner) > MAX_OWNER_BYTES) throw LONG_OWNER;
  return owner;
}

/**
 * Refuses bytes outside ASCII, which Node.js reads as Latin-1, and commas, with which it joins repeated
 * headers. Either would silently name another owner.
 */
function decode(header: string, text: string): string {
  try {
    if (!/[^ -~]|,/.test(text)) return decodeURIComponent(text);
  } catch {
    // The problem below applies.
  }
  throw new ProblemException('bad_request', `${header} must be percent-encoded UTF-8`);
}
