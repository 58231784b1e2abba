import { Injectable, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { Settings } from '../config/settings.js';
import { RateLimitedLogger } from '../logging/rate-limited-logger.js';
import { HttpConnections, isOnManagementPort } from './connections.js';
import { closeAfter, HEADERS, requestIdOf } from './headers.js';
import { NOTHING_AT_PATH, Problem } from './problem.js';
import { refuseMethod, validateRequest } from './request-rules.js';
import { BaseUri, isDecodable, SESSIONS_PATH, withoutQuery } from './request-target.js';
import { discardBody, discardRestOfBody } from './unread-body.js';

const NOT_FOUND = new Problem('not_found', NOTHING_AT_PATH);
const NO_MEMORY = new Problem('unavailable', 'Too many large headers are in transit', { 'retry-after': '1' });
/** A route that needs no body reads at most so much of one. */
const MAX_UNREAD_BYTES = 64 * 1024;
/** Only on the management port, if there is one. */
const MANAGEMENT = /^\/(metrics|top)$/;
/** Never on the management port: the docs page sends requests for sessions to the port that it was loaded from. */
const DOCS = /^\/docs(\/|$)/;

/** Hooks of Fastify for all requests. Unlike guards and interceptors, hooks also run for requests without a route. */
@Injectable()
export class HttpHooks implements OnModuleInit {
  private readonly notFoundLines: RateLimitedLogger;

  constructor(
    private readonly adapterHost: HttpAdapterHost<FastifyAdapter>,
    private readonly baseUri: BaseUri,
    private readonly connections: HttpConnections,
    private readonly settings: Settings,
    { logger }: PinoLogger,
  ) {
    this.notFoundLines = new RateLimitedLogger(logger);
  }

  onModuleInit(): void {
    const fastify = this.adapterHost.httpAdapter.getInstance();
    // Not `onRequest`: a request is counted there, also if it is then refused.
    fastify.addHook('preParsing', (request, reply, _body, done) => {
      reply.headers(HEADERS);
      validateRequest(request, reply);
      const connection = this.connections.of(request.raw);
      if (!connection.reserveHead(request.raw)) {
        closeAfter(reply.raw);
        throw NO_MEMORY;
      }
      const isForSession = this.baseUri.targetOf(request) !== undefined;
      if (!isForSession) this.requireRoute(request, reply);
      // No route reads this body. Node would keep it until the response is sent, with 200 bytes for each piece.
      if (!isForSession || request.method === 'GET' || request.method === 'HEAD')
        discardBody(request.raw, connection, MAX_UNREAD_BYTES);
      done();
    });
    fastify.addHook('onSend', (request, reply, payload, done) => {
      const connection = this.connections.of(request.raw);
      // Values are in Buffers, and have a budget of their own.
      if (typeof payload === 'string') connection.reserveResponse(payload.length);
      discardRestOfBody(reply.raw, connection, done);
    });
  }

  /** Throws the 400, 404 or 405 of a request outside the base URIs. */
  private requireRoute(request: FastifyRequest, reply: FastifyReply): void {
    if (!isDecodable(request.originalUrl)) throw new Problem('bad_request');
    if (this.isServed(request)) {
      if (!request.is404) return;
      refuseMethod(request);
    }
    this.logNotFound(request, reply);
    throw NOT_FOUND;
  }

  private isServed({ raw, url, routeOptions }: FastifyRequest): boolean {
    const path = routeOptions.url ?? withoutQuery(url);
    // These routes are reached only through a base URI, and so never from the management port.
    if (`${path}/`.startsWith(SESSIONS_PATH)) return false;
    return !this.settings.management || !(isOnManagementPort(raw) ? DOCS : MANAGEMENT).test(path);
  }

  /** Without the path: if a client has a wrong base URI, it contains a session key. */
  private logNotFound({ method, headers }: FastifyRequest, reply: FastifyReply): void {
    this.notFoundLines.warn({
      msg: 'request outside base_uri',
      request_id: requestIdOf(headers),
      method,
      status: NOT_FOUND.status,
      duration_ms: Math.round(reply.elapsedTime * 10) / 10,
      reason: NOTHING_AT_PATH,
    });
  }
}
