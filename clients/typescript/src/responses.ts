import type { IncomingHttpHeaders } from 'node:http';
import { KaskProtocolError, KaskRefused, KaskUnavailable } from './errors.js';

export interface KaskRequest {
  method: 'GET' | 'PUT' | 'PATCH' | 'DELETE';
  /** Percent-encoded. */
  path: string;
  body?: Uint8Array | string;
  ttl?: number;
  final?: boolean;
  verify?: boolean;
}

export interface KaskResponse {
  status: number;
  headers: IncomingHttpHeaders;
  body: Buffer;
}

const TYPES = 'https://www.mediawiki.org/wiki/Kask/errors/';
/** Distinguishes an absent session from the other 404 responses, which are about paths. */
const ABSENT = 'The value you requested was not found';
const SUCCESS = { GET: 200, PUT: 201, PATCH: 204, DELETE: 204 };

/** Returns a successful response, or undefined for an absent session. Throws a KaskError for all others. */
export function checkResponse({ method }: KaskRequest, response: KaskResponse): KaskResponse | undefined {
  const { status, headers } = response;
  if (status === SUCCESS[method]) return response;
  const { problem, detail } = problemOf(response);
  if (status === 202 && problem === 'delete_pending') return response;
  if (status === 404 && problem === 'not_found' && detail === ABSENT && method !== 'PUT') return undefined;

  const message = `${method} failed with status ${status}${problem ? ` (${problem}): ${detail}` : ''}`;
  const facts = { status, problem, retryAfterMs: retryAfterMs(headers) };
  if (status === 408) throw new KaskUnavailable(message, false, facts);
  if (status >= 500) throw new KaskUnavailable(message, method !== 'GET', facts);
  if (status >= 400 && status !== 404) throw new KaskRefused(message, facts);
  throw new KaskProtocolError(message, facts);
}

/** Ignores problem documents of proxies: they could contain the path, and with it the session key. */
function problemOf({ body }: KaskResponse): { problem?: string; detail?: string } {
  try {
    const { type, detail } = Object(JSON.parse(body.toString())) as { type?: string; detail?: string };
    return type?.startsWith(TYPES) ? { problem: type.slice(TYPES.length), detail } : {};
  } catch {
    return {};
  }
}

function retryAfterMs({ 'retry-after': seconds }: IncomingHttpHeaders): number | undefined {
  return seconds !== undefined && /^\d+$/.test(seconds) ? Number(seconds) * 1_000 : undefined;
}
