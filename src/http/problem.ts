import { HttpException } from '@nestjs/common';
import { stackWithoutMessage } from '../logging/error-stack.js';
import { StorageError } from '../modules/storage/storage-error.js';

export const PROBLEM_TYPES = 'https://www.mediawiki.org/wiki/Kask/errors/';

/**
 * Every error response of the service. The OpenAPI document is tested against this table. The types and titles of
 * 400, 401, 404 and 500 are those of the Go service that Kask replaces.
 */
export const PROBLEMS = {
  bad_request: { status: 400, title: 'Bad request', detail: 'The request was incorrect or malformed' },
  not_authorized: { status: 401, title: 'Not authorized', detail: 'Unable to authorize request' },
  forbidden: { status: 403, title: 'Forbidden', detail: 'This client does not have the required permission' },
  not_found: { status: 404, title: 'Not found', detail: 'The value you requested was not found' },
  method_not_allowed: { status: 405, title: 'Method not allowed', detail: 'The method is not supported' },
  request_timeout: { status: 408, title: 'Request timeout', detail: 'The request did not arrive in time' },
  too_large: { status: 413, title: 'Content too large', detail: 'The value is too large for this service' },
  unsupported_media_type: { status: 415, title: 'Unsupported media type', detail: 'No body is allowed' },
  over_budget: { status: 429, title: 'Over budget', detail: 'The namespace is above one of its limits' },
  headers_too_large: {
    status: 431,
    title: 'Request header fields too large',
    detail: 'The request line and headers are larger than 16 KiB, or there are more than 100 fields',
  },
  server_error: {
    status: 500,
    title: 'Internal server error',
    detail: 'The server encountered an error with your request',
  },
  unavailable: {
    status: 503,
    title: 'Service unavailable',
    detail: 'The storage cannot serve this request now',
  },
  timeout: { status: 504, title: 'Gateway timeout', detail: 'The storage did not answer in time' },
} as const satisfies Record<string, { status: number; title: string; detail: string }>;

export type ProblemName = keyof typeof PROBLEMS;

export const PROBLEM_CONTENT_TYPE = 'application/problem+json';

export const NOTHING_AT_PATH = 'There is nothing at this path';

/** An error response (RFC 9457). Clients see its detail and headers, so they must not contain a session key. */
export class Problem extends Error {
  constructor(
    readonly problem: ProblemName,
    readonly detail: string = PROBLEMS[problem].detail,
    readonly headers: Readonly<Record<string, string>> = {},
  ) {
    super(detail);
  }

  get status(): number {
    return PROBLEMS[this.problem].status;
  }

  /** The JSON document; `instance` is a URI reference. */
  document(instance: string): string {
    const { problem, detail } = this;
    const { title } = PROBLEMS[problem];
    return `${JSON.stringify({ type: PROBLEM_TYPES + problem, title, detail, instance })}\n`;
  }
}

/** Maps any error to the response that the client gets. */
export function toProblem(error: unknown): Problem {
  if (error instanceof Problem) return error;
  if (error instanceof StorageError) return problemOfStorage(error);
  const status = statusOf(error);
  if (status === 404) return new Problem('not_found', NOTHING_AT_PATH);
  const isClientError = status >= 400 && status < 500;
  if (!isClientError) return new Problem('server_error');
  const names = Object.keys(PROBLEMS) as ProblemName[];
  return new Problem(names.find((name) => PROBLEMS[name].status === status) ?? 'bad_request');
}

/** The reason for the log. The message of an unexpected error may contain a session key, so only its location is logged. */
export function reasonFor(error: unknown, problem: Problem): string {
  return problem.problem === 'server_error' ? stackWithoutMessage(error) : problem.detail;
}

/** Each kind of StorageError is also the name of a problem. */
function problemOfStorage({ kind, reason }: StorageError): Problem {
  const { status, detail } = PROBLEMS[kind];
  return new Problem(kind, `${detail}: ${reason}`, status === 503 ? { 'retry-after': '1' } : {});
}

/** Errors of Fastify have the status in `statusCode`. */
function statusOf(error: unknown): number {
  if (error instanceof HttpException) return error.getStatus();
  const isFromFastify = typeof error === 'object' && error !== null && 'statusCode' in error;
  return isFromFastify ? Number(error.statusCode) : 500;
}
