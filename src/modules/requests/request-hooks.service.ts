import { Injectable, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { parseRequestId } from '../../logging/request-id.js';
import { BaseUrisService, parsePath } from '../../http/routes/base-uris.service.js';
import { configureParsers, prepareBody } from '../../http/body-parsing.js';
import { ConnectionsService } from '../../http/server/connections/connections.service.js';
import { discardRestOfBody } from '../../http/server/request-body.js';
import { closeAfter, COMMON_HEADERS } from '../../http/server/headers.js';
import { ProblemFilter } from '../../http/problems/problem.filter.js';
import { ProblemException, RouteNotFoundException } from '../../http/problems/problem.exception.js';
import { assertMethodAllowed, validateRequest } from '../../http/server/request-rules.js';
import { RoutePortsService } from '../../http/routes/route-ports.service.js';
import { SessionAddressService } from '../sessions/session-address.service.js';
import { RequestRecorderService } from './request-recorder.service.js';

const MALFORMED_URL = new ProblemException('bad_request');
/**
 * Matches a request target that is a path, or an absolute URL with a path (RFC 9112 section 3.2). The router
 * also matches other targets, such as `*healthz`, for which Nest would answer 404 without Kask's checks.
 */
const HAS_PATH = /^(\/|https?:\/\/[^/?]+\/)/i;
const NO_MEMORY = new ProblemException('unavailable', 'Too many large headers are in transit');

/**
 * Adds the Fastify hooks that every request passes. Unlike guards and interceptors, hooks also run for a
 * request without a route. In the order in which they run:
 * - `onRequest`, before middleware, sets the common headers and begins to record the request.
 * - `preParsing`, before the guard, checks the rules of HTTP, and then the session key or the route.
 * - `onSend` reserves memory for the response, and discards the unread part of the request body.
 *
 * This class must not depend on a request-scoped provider: Nest would then not call `onModuleInit`.
 */
@Injectable()
export class RequestHooksService implements OnModuleInit {
  constructor(
    private readonly adapterHost: HttpAdapterHost<FastifyAdapter>,
    private readonly baseUris: BaseUrisService,
    private readonly connections: ConnectionsService,
    private readonly recorder: RequestRecorderService,
    private readonly sessionAddresses: SessionAddressService,
    private readonly problems: ProblemFilter,
    private readonly ports: RoutePortsService,
    private readonly logger: PinoLogger,
  ) {}

  onModuleInit(): void {
    const adapter = this.adapterHost.httpAdapter;
    // A testing module has no adapter.
    if (!adapter) return;
    const fastify = adapter.getInstance();
    configureParsers(fastify);
    const refuse = (request: FastifyRequest, reply: FastifyReply): void =>
      this.begin(request, reply, () => this.refuse(request, reply));
    fastify.decorate('refuseMalformedUrl', refuse);
    adapter.setOnRequestHook((request, reply, done) =>
      HAS_PATH.test(request.url) && this.ports.allowsMiddleware(request)
        ? this.begin(request, reply, done)
        : refuse(request, reply),
    );
    // The checks are a hook of their own, so that middleware also sees the requests that they refuse.
    fastify.addHook('preParsing', (request, reply, _body, done) => {
      this.check(request, reply);
      prepareBody(request, reply, this.connections.of(request.raw));
      done();
    });
    fastify.addHook('onSend', (request, reply, payload, done) => {
      const connection = this.connections.of(request.raw);
      // The value of a session is a Buffer, for which BufferBudgetService has reserved memory.
      if (typeof payload === 'string') connection.reserveText(payload.length);
      discardRestOfBody(reply, connection, done);
    });
  }

  /** Begins to record a request, and calls `next` in a context that adds the request ID to each log line. */
  private begin(request: FastifyRequest, reply: FastifyReply, next: () => void): void {
    reply.headers(COMMON_HEADERS);
    request.sessionBaseUri = this.baseUris.findForSessionRequest(request);
    this.recorder.begin(request, reply);
    const request_id = parseRequestId(request.headers);
    if (request_id === undefined) next();
    else this.logger.runInContext(next, { bindings: { request_id } });
  }

  /**
   * Throws a ProblemException if a request must not reach the guard. Sets `request.session` for a session.
   */
  private check(request: FastifyRequest, reply: FastifyReply): void {
    validateRequest(request, reply);
    if (!this.connections.of(request.raw).reserveHead(request.raw)) {
      closeAfter(reply.raw);
      throw NO_MEMORY;
    }
    if (request.sessionBaseUri)
      request.session = this.sessionAddresses.parse(request, request.sessionBaseUri);
    else this.assertRouteServed(request);
  }

  /**
   * Answers a request with the error of `check`, or else with 400, and runs no middleware. This is the path
   * of a malformed target, and of a request on the management port for a route that the port does not serve.
   */
  private refuse(request: FastifyRequest, reply: FastifyReply): void {
    let error: unknown = MALFORMED_URL;
    try {
      this.check(request, reply);
    } catch (thrown) {
      if (thrown instanceof ProblemException) error = thrown;
    }
    discardRestOfBody(reply, this.connections.of(request.raw), () => this.problems.send(error, reply));
  }

  /**
   * Checks a request that is not for a session. Unless its port serves its route, throws 400 for a malformed
   * path, 405 if the port serves the path with other methods, and otherwise 404.
   */
  private assertRouteServed(request: FastifyRequest): void {
    const route = request.routeOptions.url;
    const hasRoute = route !== undefined && !this.baseUris.isSessionRoute(route);
    if (hasRoute && this.ports.servesRoute(request)) return;
    const path = hasRoute ? route : decodePath(parsePath(request.url));
    if (this.ports.hidesPath(request, path)) throw new RouteNotFoundException();
    // `Allow` must not list the methods of the route `:key`, which also matches a reserved path if the base
    // URI is `/`.
    if (this.ports.isReserved(path)) assertMethodAllowed(request, path);
    else if (path.startsWith('/') && !this.baseUris.find(path)) assertMethodAllowed(request);
    throw new RouteNotFoundException();
  }
}

/** Decodes a path as the router does. Throws the 400 if its percent-encoding is not valid UTF-8. */
function decodePath(path: string): string {
  try {
    return decodeURI(path);
  } catch {
    throw MALFORMED_URL;
  }
}
