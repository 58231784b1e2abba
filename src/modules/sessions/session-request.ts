import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { HttpConnection } from '../../http/connection.js';
import { HEADERS } from '../../http/headers.js';
import { type Problem, PROBLEM_CONTENT_TYPE, PROBLEM_TYPES } from '../../http/problem.js';
import { NOT_LISTED } from '../../http/transient-items.js';
import type { RequestTrace } from '../tracing/request-trace.js';
import type { Namespace } from '../namespaces/namespaces.js';
import type { Session } from '../storage/session-store.js';

/** The TTL of a session in seconds, in requests and responses; 0 means that it never expires. */
export const TTL_HEADER = 'kask-ttl';
/** The longest TTL that the service accepts, in the response to a write with an invalid one. */
export const MAX_TTL_HEADER = 'kask-max-ttl';

const COMMON_HEADERS = Object.entries(HEADERS).flat();
const VALUE_HEADERS = [...COMMON_HEADERS, 'content-type', 'application/octet-stream', 'content-length'];
const JSON_HEADERS = [...COMMON_HEADERS, 'content-type', 'application/json', 'content-length'];
const PROBLEM_HEADERS = [...COMMON_HEADERS, 'content-type', PROBLEM_CONTENT_TYPE, 'content-length'];

/** Optional fields start as `undefined`: V8 is faster if it need not add them later. */
export class SessionRequest {
  readonly method: string;
  readonly headers: IncomingHttpHeaders;
  /** The decoded session key; empty until it is parsed. */
  key = '';
  /** Known as soon as the key is parsed. */
  namespace!: Namespace;
  /** Undefined if the request is not traced. */
  trace: RequestTrace | undefined = undefined;
  /** The error response, if there is one. */
  problem: Problem | undefined = undefined;
  /** Why the request failed, for the log. Does not contain the session key. */
  failure: string | undefined = undefined;
  /** Whether the client disconnected before the end of the request body. */
  isAborted = false;
  /** Where BufferBudget has reserved memory for the body of the request or response. */
  bufferPool: { release(request: SessionRequest): void } | undefined = undefined;
  reservedBytes = 0;
  /** The index in the buffer pool. */
  bufferIndex = NOT_LISTED;
  /** A time of `performance.now()`. */
  readonly startedAt = performance.now();

  constructor(
    readonly connection: HttpConnection,
    readonly raw: IncomingMessage,
    readonly rawResponse: ServerResponse,
  ) {
    this.method = raw.method as string;
    this.headers = raw.headers;
  }
}

export interface SessionResponse {
  status: number;
  /** Names and values in turns, as `writeHead` takes them. */
  headers: string[];
  body?: Buffer;
}

export function found({ value, ttlSeconds }: Session, etag: string): SessionResponse {
  const headers = [...VALUE_HEADERS, `${value.length}`, 'etag', etag, TTL_HEADER, `${ttlSeconds}`];
  return { status: 200, headers, body: value };
}

export function stored(etag: string): SessionResponse {
  return { status: 201, headers: [...COMMON_HEADERS, 'content-length', '0', 'etag', etag] };
}

/** Describes a session without its value. */
export function described(status: 204 | 304, { ttlSeconds }: Session, etag: string): SessionResponse {
  return { status, headers: [...COMMON_HEADERS, 'etag', etag, TTL_HEADER, String(ttlSeconds)] };
}

export const DELETED: SessionResponse = { status: 204, headers: COMMON_HEADERS };

/** Has the members of a problem document, but no error's media type or status (ADR 0017). */
export function deletePending(instance: string): SessionResponse {
  const body = Buffer.from(
    `${JSON.stringify({
      type: `${PROBLEM_TYPES}delete_pending`,
      title: 'Delete pending',
      detail:
        'The session is deleted in this datacenter. The service repeats the delete until all have acknowledged it',
      instance,
    })}\n`,
  );
  return { status: 202, headers: [...JSON_HEADERS, String(body.length)], body };
}

/** @param instance the URI reference in the problem document (RFC 9457 section 3.1.5) */
export function failed(problem: Problem, instance: string): SessionResponse {
  const body = Buffer.from(problem.document(instance));
  const own = Object.entries(problem.headers).flat();
  return { status: problem.status, headers: [...PROBLEM_HEADERS, String(body.length), ...own], body };
}
