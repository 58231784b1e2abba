import { STATUS_CODES } from 'node:http';
import { HttpException } from '@nestjs/common';
import { StorageError } from '../../modules/storage/storage-error.js';

export const PROBLEM_TYPES = 'https://www.mediawiki.org/wiki/Kask/errors/';

/**
 * Every error response of the service. The OpenAPI document is tested against this table. The types and titles of
 * 400, 401, 404 and 500 are those of the Go service that Kask replaces.
 */
export const PROBLEMS = {
  bad_request: { status: 400, title: 'Bad request', detail: 'The request was incorrect or malformed' },
  not_authorized: { status: 401, title: 'Not authorized', detail: 'Unable to authorize request' },
  forbidden: { status: 403, title: 'Forbidden', detail: 'This client does not have the required permission' },
  // Clients recognize an absent session by this detail, so it must never change.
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

/** The problems of exceptions that have only a status, such as NotFoundException. A new problem does not need to be here. */
const GENERAL_PROBLEMS: readonly ProblemName[] = [
  'bad_request',
  'not_authorized',
  'forbidden',
  'not_found',
  'method_not_allowed',
  'request_timeout',
  'too_large',
  'unsupported_media_type',
  'over_budget',
  'headers_too_large',
  'server_error',
  'unavailable',
  'timeout',
];

export const PROBLEM_CONTENT_TYPE = 'application/problem+json';

export const NOTHING_AT_PATH = 'There is nothing at this path';

/** An error response (RFC 9457). Clients see its detail and headers, so they must not contain a session key. A 503 has `Retry-After`. */
export class Problem extends HttpException {
  /** Undefined for a status without a general problem. */
  readonly problem: ProblemName | undefined;
  readonly detail: string;

  constructor(
    nameOrStatus: ProblemName | number,
    detail?: string,
    readonly headers: Readonly<Record<string, string>> = {},
  ) {
    const status = typeof nameOrStatus === 'number' ? nameOrStatus : PROBLEMS[nameOrStatus].status;
    const problem =
      typeof nameOrStatus === 'number'
        ? GENERAL_PROBLEMS.find((name) => PROBLEMS[name].status === status)
        : nameOrStatus;
    super(detail ?? (problem ? PROBLEMS[problem].detail : (STATUS_CODES[status] ?? 'Error')), status);
    this.problem = problem;
    this.detail = this.message;
    if (status === 503) this.headers = { 'retry-after': '1', ...headers };
  }

  /** The JSON document; `instance` is a URI reference. */
  document(instance: string): string {
    const { problem, detail } = this;
    const type = problem ? PROBLEM_TYPES + problem : 'about:blank';
    const title = problem ? PROBLEMS[problem].title : STATUS_CODES[this.getStatus()];
    return `${JSON.stringify({ type, title, detail, instance })}\n`;
  }
}

export const DISCONNECTED = new Problem('bad_request', 'The client disconnected within the request body');

/**
 * Maps any error to the response that the client gets. An HttpException keeps its status, and its message if `mayShow` allows it.
 */
export function toProblem(error: unknown, mayShow: (message: string) => boolean): Problem {
  if (error instanceof Problem) return error;
  if (error instanceof StorageError)
    return new Problem(error.kind, `${PROBLEMS[error.kind].detail}: ${error.reason}`);
  if (!(error instanceof HttpException)) return new Problem('server_error');
  const status = error.getStatus();
  // ValidationPipe has a list of messages.
  const body = Object(error.getResponse()) as { message?: string | string[]; error?: string };
  const detail = [body.message ?? body.error ?? error.message].flat().join('; ');
  return new Problem(status, mayShow(detail) ? detail : STATUS_CODES[status]);
}
