import { Injectable, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { Settings } from '../config/settings.js';
import { RateLimitedLogger } from '../logging/rate-limited-logger.js';
import { requestIdOf } from '../logging/request-id.js';
import { configureParsers, prepareBody } from './body-parsing.js';
import { HttpConnections, isOnManagementPort } from './connections/connections.js';
import { closeAfter, HEADERS } from './headers.js';
import { NOTHING_AT_PATH, Problem } from './problems/problem.js';
import { refuseMethod, validateRequest } from './request-rules.js';
import { BaseUris, isDecodable, isSessionRoute, withoutQuery } from './base-uris.js';
import { discardRestOfBody } from './connections/unread-body.js';

const NOT_FOUND = new Problem('not_found', NOTHING_AT_PATH);
const NO_MEMORY = new Problem('unavailable', 'Too many large headers are in transit', { 'retry-after': '1' });
/** Only on the management port, if there is one. */
const MANAGEMENT = /^\/(metrics|top)$/;
/** Never on the management port: the docs page sends requests for sessions to the port that it was loaded from. */
const DOCS = /^\/docs(\/|$)/;

type RequestListener = (request: FastifyRequest, reply: FastifyReply) => void;

/** Hooks of Fastify for all requests. Unlike guards and interceptors, hooks also run for requests without a route. */
@Injectable()
export class HttpHooks implements OnModuleInit {
  private readonly listeners: RequestListener[] = [];
  private readonly notFoundLines: RateLimitedLogger;

  constructor(
    private readonly adapterHost: HttpAdapterHost<FastifyAdapter>,
    private readonly baseUri: BaseUris,
    private readonly connections: HttpConnections,
    private readonly settings: Settings,
    private readonly logger: PinoLogger,
  ) {
    this.notFoundLines = new RateLimitedLogger(logger.logger);
  }

  /** Calls back for each request before any middleware. Fastify's own hook `onRequest` runs after that. */
  onRequest(listener: RequestListener): void {
    this.listeners.push(listener);
  }

  onModuleInit(): void {
    const adapter = this.adapterHost.httpAdapter;
    // A testing module has no adapter.
    if (!adapter) return;
    const fastify = adapter.getInstance();
    configureParsers(fastify);
    adapter.setOnRequestHook((request, reply, done) => this.begin(request, reply, done));
    // Not `onRequest`: a request is counted there, also if it is then refused.
    fastify.addHook('preParsing', (request, reply, _body, done) => {
      validateRequest(request, reply);
      const connection = this.connections.of(request.raw);
      if (!connection.reserveHead(request.raw)) {
        closeAfter(reply.raw);
        throw NO_MEMORY;
      }
      if (!this.baseUri.targetOf(request)) this.requireRoute(request, reply);
      prepareBody(request, reply, connection);
      done();
    });
    fastify.addHook('onSend', (request, reply, payload, done) => {
      const connection = this.connections.of(request.raw);
      // Values are in Buffers, and have a budget of their own.
      if (typeof payload === 'string') connection.reserveText(payload.length);
      discardRestOfBody(reply.raw, connection, done);
    });
  }

  private begin(request: FastifyRequest, reply: FastifyReply, next: () => void): void {
    // Fastify keeps the value of the first access. For middleware, @fastify/middie replaces it with the router's path.
    void request.originalUrl;
    reply.headers(HEADERS);
    for (const listener of this.listeners) listener(request, reply);
    const request_id = requestIdOf(request.headers);
    if (request_id === undefined) next();
    else this.logger.runInContext(next, { bindings: { request_id } });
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
    // A 404 would look like an absent session.
    if (isSessionRoute(path)) throw new Error('A route for sessions was reached without a base URI');
    return !this.settings.management || !(isOnManagementPort(raw) ? DOCS : MANAGEMENT).test(path);
  }

  /** Without the path: if a client has a wrong base URI, it contains a session key. */
  private logNotFound({ method }: FastifyRequest, reply: FastifyReply): void {
    if (!this.notFoundLines.mayLog()) return;
    this.logger.warn({
      msg: 'request outside base_uri',
      method,
      status: NOT_FOUND.getStatus(),
      duration_ms: Math.round(reply.elapsedTime * 10) / 10,
      reason: NOTHING_AT_PATH,
    });
  }
}
