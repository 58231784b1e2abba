import { Injectable, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { Settings } from '../config/settings.js';
import { RateLimitedLogger } from '../logging/rate-limited-logger.js';
import { HttpConnections, isOnManagementPort } from './connections.js';
import { HEADERS, requestIdOf } from './headers.js';
import { NOTHING_AT_PATH, Problem } from './problem.js';
import { refuseMethod, validateRequest } from './request-rules.js';
import { BaseUri, isDecodable, SESSIONS_PATH, withoutQuery } from './request-target.js';

const NOT_FOUND = new Problem('not_found', NOTHING_AT_PATH);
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
    // Not `onRequest`: a request is counted there, also if it then waits or is refused.
    fastify.addHook('preParsing', ({ raw }, reply, _body, done) => {
      this.connections.of(raw).awaitTurn(reply.raw, done);
    });
    fastify.addHook('preParsing', (request, reply, _body, done) => {
      reply.headers(HEADERS);
      validateRequest(request, reply);
      const isForSession = this.baseUri.targetOf(request) !== undefined;
      if (!isForSession) this.requireRoute(request, reply);
      // No route reads this body. Node would keep it until the response is sent, with 200 bytes for each piece.
      if (!isForSession || request.method === 'GET' || request.method === 'HEAD') request.raw.resume();
      done();
    });
    fastify.addHook('onSend', (request, _reply, payload, done) => {
      // Values are in Buffers, and have a budget of their own.
      if (typeof payload === 'string') this.connections.of(request.raw).reserveResponse(payload.length);
      done();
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
