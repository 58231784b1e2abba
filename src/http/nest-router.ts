import type { IncomingMessage, ServerResponse } from 'node:http';
import { Injectable } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyInstance, FastifyReply, FastifyRequest, FastifyServerOptions } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { Settings } from '../config/settings.js';
import { RateLimitedLogger } from '../logging/rate-limited-logger.js';
import { HttpConnections } from './connections.js';
import { HEADERS, requestIdOf } from './headers.js';
import { NOTHING_AT_PATH, Problem, toProblem } from './problem.js';
import { sendProblem } from './problem.filter.js';
import { validateRequest } from './request-rules.js';
import { BaseUri, pathOf, withoutQuery } from './request-target.js';
import { dropBody } from './temporary-buffers.js';

const ALLOWED = 'GET, HEAD';
const NOT_FOUND = new Problem('not_found', NOTHING_AT_PATH);
const HEALTH = /^\/healthz(\/live|\/ready)?$/;
/** Only on the management port, if there is one. */
const MANAGEMENT = /^\/(metrics|top)$/;
/** Never on the management port: the docs page sends requests for sessions to the port that it was loaded from. */
const DOCS = /^\/docs(\/|$)/;

/** Creates Fastify for Nest. Its own server never listens: NestRouter passes requests to it. */
export function createFastifyAdapter(settings: Settings): FastifyAdapter {
  const baseUri = new BaseUri(settings);
  const options: FastifyServerOptions = {
    // Errors before the routing, such as a malformed percent-encoding, do not reach ProblemFilter.
    frameworkErrors: (error, { originalUrl }, reply) =>
      sendProblem(toProblem(error), baseUri.instanceOf(originalUrl), reply.headers(HEADERS)),
    // Loading the default compilers of JSON schemas takes a tenth of the start time.
    schemaController: { compilersFactory: { buildValidator: noSchemas, buildSerializer: noSchemas } },
    return503OnClosing: false,
  };
  return new FastifyAdapter(options);
}

/** Passes requests that are not for a session to Nest's router: health, metrics and documents. */
@Injectable()
export class NestRouter {
  private readonly fastify: FastifyInstance;
  private readonly paths = new Set<string>();
  private readonly notFoundLines: RateLimitedLogger;

  constructor(
    { httpAdapter }: HttpAdapterHost<FastifyAdapter>,
    private readonly connections: HttpConnections,
    private readonly settings: Settings,
    { logger }: PinoLogger,
  ) {
    this.notFoundLines = new RateLimitedLogger(logger);
    this.fastify = httpAdapter.getInstance();
    this.fastify.addHook('onRoute', ({ url }) => void this.paths.add(url));
    this.fastify.addHook('onRequest', (request, reply, done) => {
      reply.headers(HEADERS);
      this.validate(request, reply);
      done();
    });
    this.fastify.addHook('onResponse', (request, reply, done) => {
      if (reply.statusCode === 404) this.logNotFound(request, reply);
      done();
    });
  }

  readonly serve = (request: IncomingMessage, response: ServerResponse): void => {
    // Load balancers also send OPTIONS and other methods to health endpoints. HEAD stays, because its response has no body.
    if (request.method !== 'HEAD' && HEALTH.test(withoutQuery(pathOf(request.url as string))))
      request.method = 'GET';
    this.connections.of(request).begin(response, () => {
      dropBody(request);
      this.fastify.routing(request, response);
    });
  };

  private validate(request: FastifyRequest, reply: FastifyReply): void {
    const { raw, is404, method, originalUrl, routeOptions } = request;
    validateRequest(raw, reply.raw);
    const path = routeOptions.url ?? withoutQuery(pathOf(originalUrl));
    if (!this.paths.has(path) || this.isOnOtherPort(raw, path)) throw NOT_FOUND;
    if (!is404) return;
    const detail = `${method} is not allowed; ${ALLOWED} are`;
    throw new Problem('method_not_allowed', detail, { allow: ALLOWED });
  }

  private isOnOtherPort(request: IncomingMessage, path: string): boolean {
    if (!this.settings.management) return false;
    return (this.connections.of(request).isManagement ? DOCS : MANAGEMENT).test(path);
  }

  /** Without the path: if a client has a wrong base URI, it contains a session key. */
  private logNotFound({ method, headers }: FastifyRequest, reply: FastifyReply): void {
    this.notFoundLines.warn({
      msg: 'request outside base_uri',
      request_id: requestIdOf(headers),
      method,
      status: reply.statusCode,
      duration_ms: Math.round(reply.elapsedTime * 10) / 10,
      reason: NOTHING_AT_PATH,
    });
  }
}

function noSchemas(): never {
  throw new Error('Routes with JSON schemas are not supported');
}
