import type { IncomingMessage, ServerResponse } from 'node:http';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { portOf } from './connections/connections.service.js';
import { closeAfter } from './headers.js';
import { ProblemException } from './problems/problem.exception.js';

/** The default of Envoy and Apache. Each field costs much more memory than its bytes. */
export const MAX_HEADER_FIELDS = 100;

/** In the order of the header `Allow`. */
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'];

/** A name, an address or an address in brackets, and a port (RFC 9110 section 4.2.3). */
const HOST = /^[\w.~!$&'()*+,;=%:[\]-]*$/;

/**
 * Checks the rules of HTTP that Node leaves to the application, and throws a ProblemException if the request breaks one. Such a
 * request closes its connection: a proxy may have read it in another way, and request smuggling would follow.
 */
export function validateRequest(
  { raw: request, url }: FastifyRequest,
  { raw: response }: FastifyReply,
): void {
  const hasTooManyFields = request.rawHeaders.length > 2 * MAX_HEADER_FIELDS;
  const violation = framingViolation(request, url) ?? hostViolation(request);
  if (hasTooManyFields || violation !== undefined) {
    closeAfter(response);
    throw hasTooManyFields
      ? new ProblemException('headers_too_large')
      : new ProblemException('bad_request', violation);
  }
  // Node drops data that arrives together with an upgrade request, because it expects another protocol.
  if (request.headers.upgrade !== undefined) closeAfter(response);
}

/** Throws the 405 if the URL of the request, or else the given route, has other methods but not that of the request. */
export function assertMethodAllowed({ server, method, url, raw }: FastifyRequest, route?: string): void {
  const constraints = { port: portOf(raw) };
  const allowed = METHODS.filter((each) =>
    route
      ? server.hasRoute({ method: each, url: route })
      : server.findRoute({ method: each, url, constraints }),
  );
  if (allowed.length === 0 || allowed.includes(method)) return;
  const allow = allowed.join(', ');
  throw new ProblemException('method_not_allowed', `${method} is not allowed; ${allow} are`, { allow });
}

/** Asks for the body if the client waits for that. A client of HTTP/1.0 would take the 100 for the response (RFC 9110 section 10.1.1). */
export function sendContinue(response: ServerResponse): void {
  const { headers, httpVersion } = response.req;
  if (headers.expect?.toLowerCase() === '100-continue' && httpVersion !== '1.0') response.writeContinue();
}

function framingViolation({ httpVersion, headers }: IncomingMessage, target: string): string | undefined {
  // Node also accepts `HTTP/2.0`, and a request line without a version as in HTTP/0.9.
  if (httpVersion !== '1.1' && httpVersion !== '1.0') return 'The request is neither HTTP/1.1 nor HTTP/1.0';
  // RFC 9112 section 3.2 allows no fragment. A proxy may remove the fragment, and so ask for another key than its client did.
  if (target.includes('#')) return 'The request target has a fragment';
  // RFC 9112 section 6.1. Node undoes `chunked` only, ignores an empty list, and accepts codings in HTTP/1.0.
  const coding = headers['transfer-encoding'];
  if (coding === undefined) return undefined;
  if (coding.toLowerCase() !== 'chunked') return 'The only supported transfer coding is chunked';
  return httpVersion === '1.0' ? 'HTTP/1.0 does not support transfer codings' : undefined;
}

/** HTTP/1.1 requires one Host, and no version allows more (RFC 9112 section 3.2). `headers` has only the first of several. */
function hostViolation({ httpVersion, rawHeaders, headers }: IncomingMessage): string | undefined {
  const hosts = rawHeaders.filter((name, i) => i % 2 === 0 && name.toLowerCase() === 'host').length;
  if (hosts > 1) return 'The request has more than one Host header';
  if (hosts === 0) return httpVersion === '1.1' ? 'The request has no Host header' : undefined;
  return HOST.test(headers.host as string) ? undefined : 'The Host header is not a valid host';
}
