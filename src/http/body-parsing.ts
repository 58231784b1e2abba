import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { HttpConnection } from './connections/connection.js';
import { Problem } from './problems/problem.js';
import { sendContinue } from './request-rules.js';
import { discardBody, hasBody } from './connections/unread-body.js';

/** The limit for every body but the value of a session. */
export const MAX_BODY_BYTES = 64 * 1024;
export const METHODS_WITH_BODY = ['POST', 'PUT', 'PATCH', 'DELETE'];

const NOT_JSON = new Problem('unsupported_media_type', 'The body has to be application/json');

/** Lets Fastify parse JSON for `@Body()`. It does so before the guards run, so it leaves the value of a session to a pipe. */
export function configureParsers(fastify: FastifyInstance): void {
  // ValidationPipe would accept any text for a DTO whose fields are optional.
  fastify.removeContentTypeParser('text/plain');
  fastify.addContentTypeParser('*', (request, _body, done) => done(isParsed(request) ? NOT_JSON : null));
}

/** Decides who reads the body of a request: Fastify, a pipe of SessionsController, or nobody. */
export function prepareBody(request: FastifyRequest, reply: FastifyReply, connection: HttpConnection): void {
  const { raw, method } = request;
  if (isParsed(request)) {
    if (!hasBody(raw)) return;
    // The guard has not decided yet, so strangers can send these bodies.
    connection.reserveText(Math.min(Number(raw.headers['content-length'] ?? Infinity), MAX_BODY_BYTES));
    // Fastify gets the data too. This only limits the number of chunks.
    discardBody(raw, connection);
    connection.onBodyFault((problem) => void reply.send(problem));
    return sendContinue(reply.raw);
  }
  const hasMethodWithBody = METHODS_WITH_BODY.includes(method);
  // Fastify would parse some types, and refuse malformed ones.
  if (hasMethodWithBody) raw.headers['content-type'] = undefined;
  // Node would keep an unread body until the response is sent, with 200 bytes for each piece.
  if (!hasMethodWithBody || request.routeOptions.url?.startsWith('/healthz'))
    discardBody(raw, connection, MAX_BODY_BYTES);
}

/** Health checks succeed with any body, as with the Go service. */
function isParsed({ method, routeOptions, sessionTarget }: FastifyRequest): boolean {
  if (!METHODS_WITH_BODY.includes(method)) return false;
  const { url } = routeOptions;
  const isValue = sessionTarget !== undefined && url === `${sessionTarget.baseUri}:key`;
  return url !== undefined && !isValue && !url.startsWith('/healthz');
}
