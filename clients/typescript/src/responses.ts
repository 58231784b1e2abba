import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';
import { type KaskError, KaskProtocolError, KaskRefused, KaskUnavailable } from './errors.js';

export interface KaskRequest {
  method: 'GET' | 'PUT' | 'PATCH' | 'DELETE';
  /** Percent-encoded. */
  path: string;
  headers?: OutgoingHttpHeaders;
  body?: Uint8Array | string;
}

export interface KaskResponse {
  status: number;
  headers: IncomingHttpHeaders;
  body: Buffer;
}

/** A problem document of Kask. Both are undefined for any other response. */
interface Problem {
  name?: string;
  detail?: string;
}

const TYPES = 'https://www.mediawiki.org/wiki/Kask/errors/';
/** Distinguishes an absent session from the other 404 responses, which are about paths. */
const ABSENT = 'The value you requested was not found';
const SUCCESS = { GET: 200, PUT: 201, PATCH: 204, DELETE: 204 };

/** Returns a successful response, or undefined for an absent session. Throws a KaskError for all others. */
export function checkResponse(request: KaskRequest, response: KaskResponse): KaskResponse | undefined {
  const { status } = response;
  if (status === SUCCESS[request.method]) return response;
  const problem = problemOf(response);
  if (status === 202 && problem.name === 'delete_pending') return response;
  const isAbsent = status === 404 && problem.name === 'not_found' && problem.detail === ABSENT;
  if (isAbsent && request.method !== 'PUT') return undefined;
  throw errorOf(request, response, problem);
}

function errorOf(
  { method }: KaskRequest,
  { status, headers }: KaskResponse,
  { name: problem, detail }: Problem,
): KaskError {
  const message = `${method} failed with status ${status}${problem ? ` (${problem}): ${detail}` : ''}`;
  const facts = { status, problem, retryAfterMs: retryAfterMs(headers) };
  if (status === 408) return new KaskUnavailable(message, false, facts);
  if (status >= 500) return new KaskUnavailable(message, method !== 'GET', facts);
  if (status >= 400 && status !== 404) return new KaskRefused(message, facts);
  return new KaskProtocolError(message, facts);
}

/** Ignores problem documents of proxies: they could contain the path, and with it the session key. */
function problemOf({ body }: KaskResponse): Problem {
  try {
    const { type, detail } = Object(JSON.parse(body.toString())) as { type?: string; detail?: string };
    return type?.startsWith(TYPES) ? { name: type.slice(TYPES.length), detail } : {};
  } catch {
    return {};
  }
}

function retryAfterMs({ 'retry-after': seconds }: IncomingHttpHeaders): number | undefined {
  return seconds !== undefined && /^\d+$/.test(seconds) ? Number(seconds) * 1_000 : undefined;
}
