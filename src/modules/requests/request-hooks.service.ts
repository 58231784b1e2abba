import { Injectable, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { parseRequestId } from '../../logging/request-id.js';
import { BaseUrisService, parsePath } from '../../http/base-uris.service.js';
import { configureParsers, prepareBody } from '../../http/body-parsing.js';
import { ConnectionsService } from '../../http/connections/connections.service.js';
import { discardRestOfBody } from '../../http/connections/unread-body.js';
import { closeAfter, HEADERS } from '../../http/headers.js';
import { ProblemFilter } from '../../http/problems/problem.filter.js';
import { ProblemException, RouteNotFoundException } from '../../http/problems/problem.exception.js';
import { assertMethodAllowed, validateRequest } from '../../http/request-rules.js';
import { RoutePortsService } from '../../http/route-ports.service.js';
import { SessionAddressService } from '../sessions/session-address.service.js';
import { RequestRecorderService } from './request-recorder.service.js';

const MALFORMED_URL = new ProblemException('bad_request');
/** The router also matches other targets, such as `*healthz`. Nest would then answer 404, and skip our checks. */
const HAS_PATH = /^(\/|https?:\/\/[^/?]+\/)/i;
const NO_MEMORY = new ProblemException('unavailable', 'Too many large headers are in transit');

/**
 * Hooks of Fastify for all requests. Unlike guards and interceptors, hooks also run for requests without a route. Nest calls no
 * lifecycle hooks of a request-scoped provider, so this class must not depend on one.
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
      // Values are in Buffers, and have a budget of their own.
      if (typeof payload === 'string') connection.reserveText(payload.length);
      discardRestOfBody(reply, connection, done);
    });
  }

  private begin(request: FastifyRequest, reply: FastifyReply, next: () => void): void {
    reply.headers(HEADERS);
    request.sessionBaseUri = this.baseUris.findForSessionRequest(request);
    this.recorder.begin(request, reply);
    const request_id = parseRequestId(request.headers);
    if (request_id === undefined) next();
    else this.logger.runInContext(next, { bindings: { request_id } });
  }

  private check(request: FastifyRequest, reply: FastifyReply): void {
    validateRequest(request, reply);
    if (!this.connections.of(request.raw).reserveHead(request.raw)) {
      closeAfter(reply.raw);
      throw NO_MEMORY;
    }
    if (request.sessionBaseUri) request.session = this.sessionAddresses.of(request, request.sessionBaseUri);
    else this.assertRouteServed(request);
  }

  /** Checks and refuses a request without middleware or further hooks. Fastify runs none if it cannot decode the URL. */
  private refuse(request: FastifyRequest, reply: FastifyReply): void {
    let error: unknown = MALFORMED_URL;
    try {
      this.check(request, reply);
    } catch (thrown) {
      if (thrown instanceof ProblemException) error = thrown;
    }
    discardRestOfBody(reply, this.connections.of(request.raw), () => this.problems.send(error, reply));
  }

  /** Throws the 400, 404 or 405 of a request that is not for a session. */
  private assertRouteServed(request: FastifyRequest): void {
    const route = request.routeOptions.url;
    const hasRoute = route !== undefined && !this.baseUris.isSessionRoute(route);
    if (hasRoute && this.ports.servesRoute(request)) return;
    const path = hasRoute ? route : decodePath(parsePath(request.url));
    if (this.ports.hidesPath(request, path)) throw new RouteNotFoundException();
    // `Allow` must not list the methods of the route `:key`, which also matches a reserved path if the base URI
    // is `/`.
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
