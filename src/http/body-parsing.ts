import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { HttpConnection } from './server/connections/connection.js';
import { ProblemException } from './problems/problem.exception.js';
import { sendContinue } from './server/request-rules.js';
import { discardBody, hasBody } from './server/request-body.js';

/**
 * Maximum size of every request body except the value of a session. Fastify reads such a body before the
 * guard runs, so this also limits the memory that a request of an unknown client takes.
 */
export const MAX_BODY_BYTES = 64 * 1024;
/** The methods whose body a route may read. The body of any other method is discarded. */
export const METHODS_WITH_BODY = ['POST', 'PUT', 'PATCH', 'DELETE'];

const NOT_JSON = new ProblemException('unsupported_media_type', 'The body has to be application/json');

/**
 * Lets Fastify parse JSON for `@Body()`. Fastify parses before the guards run, so the value of a session is
 * left to a pipe, which runs after them.
 */
export function configureParsers(fastify: FastifyInstance): void {
  // ValidationPipe would accept any text for a DTO whose fields are optional.
  fastify.removeContentTypeParser('text/plain');
  fastify.addContentTypeParser('*', (request, _body, done) => done(isParsed(request) ? NOT_JSON : null));
}

/**
 * Decides whether Fastify reads the body of a request, a pipe of SessionsController reads it, or the body is
 * discarded.
 */
export function prepareBody(request: FastifyRequest, reply: FastifyReply, connection: HttpConnection): void {
  const { raw, method } = request;
  if (isParsed(request)) {
    if (!hasBody(raw)) return;
    // AccessGuard has not run yet, so clients without an identity can send such a body too.
    connection.reserveText(Math.min(Number(raw.headers['content-length'] ?? Infinity), MAX_BODY_BYTES));
    // Fastify still receives the body. Here, `discardBody` only limits the number of its chunks.
    discardBody(raw, connection);
    connection.onBodyFault((problem) => {
      if (!reply.failure) void reply.send(problem);
    });
    return sendContinue(reply.raw);
  }
  const hasMethodWithBody = METHODS_WITH_BODY.includes(method);
  // Hides the Content-Type from Fastify, which would parse some types, and refuse a malformed header.
  if (hasMethodWithBody) raw.headers['content-type'] = undefined;
  // Node would keep an unread body in memory until the response is sent, with 200 bytes for each chunk. The
  // length of a discarded body is limited only after the response: closing earlier could lose the response.
  if (!hasMethodWithBody || request.routeOptions.config.ignoresBody) discardBody(raw, connection);
}

/** Whether Fastify parses the body: not for the value of a session, nor for a route with `ignoresBody`. */
function isParsed({ method, routeOptions, sessionBaseUri }: FastifyRequest): boolean {
  if (!METHODS_WITH_BODY.includes(method)) return false;
  const { url, config } = routeOptions;
  const isValue = sessionBaseUri !== undefined && url === `${sessionBaseUri}:key`;
  return url !== undefined && !isValue && !config.ignoresBody;
}
