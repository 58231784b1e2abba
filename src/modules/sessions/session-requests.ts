import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import { Injectable } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import { isLocalHost } from '../../config/addresses.js';
import { Settings } from '../../config/settings.js';
import { HttpConnections } from '../../http/connections.js';
import { requestIdOf } from '../../http/headers.js';
import { Problem, PROBLEMS, reasonFor, toProblem } from '../../http/problem.js';
import { validateRequest } from '../../http/request-rules.js';
import { BaseUri, type SessionTarget } from '../../http/request-target.js';
import { dropBody } from '../../http/temporary-buffers.js';
import { RateLimitedLogger } from '../../logging/rate-limited-logger.js';
import { SessionHash } from '../../logging/session-hash.js';
import { Tracer } from '../tracing/tracer.js';
import { AccessGuard } from '../access/access.guard.js';
import { Metrics } from '../metrics/metrics.js';
import { Namespaces } from '../namespaces/namespaces.js';
import { StorageError } from '../storage/storage-error.js';
import { BufferBudget, TOO_MANY_VALUES } from './buffer-budget.js';
import { RequestBodies } from './request-bodies.js';
import { parseSessionKey } from './session-key.js';
import { failed, SessionRequest, type SessionResponse } from './session-request.js';
import { type Route, routesOf } from './session-routes.js';
import { SessionsController } from './sessions.controller.js';

/**
 * Responses up to this size, in bytes, leave in one piece with their head. Larger ones cost more to copy than a second
 * write.
 */
const ONE_PIECE_BYTES = 16 * 1024;

/** Not a status of HTTP, but proxies use it for the same case: the client disconnected before the end of the response. */
const CLIENT_DISCONNECTED = 499;

const OTHER_SITE = new Problem('forbidden', 'Pages of other sites have no access to sessions');

/** Serves the requests under the base URI, without Fastify and Nest's router to save CPU time (docs/change/decisions/0004). */
@Injectable()
export class SessionRequests {
  private readonly routes: ReadonlyMap<string, Route>;
  private readonly logger: Logger;
  /** One limit for each level, so that errors of clients do not suppress errors of the service. */
  private readonly lines: Record<'warn' | 'error', RateLimitedLogger>;

  constructor(
    controller: SessionsController,
    private readonly guard: AccessGuard,
    private readonly namespaces: Namespaces,
    private readonly bodies: RequestBodies,
    private readonly buffers: BufferBudget,
    private readonly baseUri: BaseUri,
    private readonly connections: HttpConnections,
    private readonly metrics: Metrics,
    private readonly sessionHash: SessionHash,
    private readonly tracer: Tracer,
    { logger }: PinoLogger,
    private readonly settings: Settings,
  ) {
    this.routes = routesOf(controller);
    this.logger = logger;
    this.lines = { warn: new RateLimitedLogger(logger), error: new RateLimitedLogger(logger) };
  }

  /** Returns false if the request is not for a session. */
  serve(raw: IncomingMessage, rawResponse: ServerResponse): boolean {
    const target = this.baseUri.split(raw.url as string);
    if (!target) return false;
    const connection = this.connections.of(raw);
    const request = new SessionRequest(connection, raw, rawResponse);
    request.trace = this.tracer.begin(raw.headers, request.startedAt);
    this.metrics.httpInFlight++;
    connection.begin(
      rawResponse,
      () => void this.answer(request, target),
      () => this.record(request),
    );
    return true;
  }

  private async answer(request: SessionRequest, { baseUri, rest }: SessionTarget): Promise<void> {
    const { raw, rawResponse, method, headers } = request;
    try {
      validateRequest(raw, rawResponse);
      if (this.isFromOtherSite(headers)) throw OTHER_SITE;
      const route = this.routes.get(method) ?? this.refuseMethod(method);
      const key = (request.key = parseSessionKey(rest));
      const namespace = (request.namespace = this.namespaces.of(baseUri, key));
      this.guard.authorize(raw, route.permission, { key, namespace: namespace.name });
      const response = await route.handle(request);
      // Memory that is reserved after the client has disconnected would never be released.
      if (rawResponse.closed) return;
      if (response.body && !this.buffers.reserve(request, response.body.length)) throw TOO_MANY_VALUES;
      send(request, response);
    } catch (error) {
      this.answerError(request, error);
    }
  }

  /**
   * Whether a browser sends the request for a page of another site: browsers let any page send a POST to any address. With DNS
   * rebinding, a foreign page has the same origin as the service. So only the docs page may send an `Origin`, and only with a
   * `Host` that always means this machine.
   */
  private isFromOtherSite({ origin, host = '', 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
    if (site !== undefined && site !== 'same-origin' && site !== 'none') return true;
    if (origin === undefined) return false;
    return !this.settings.docs_page || !isLocalHost(host) || !origin.endsWith(`//${host}`);
  }

  private refuseMethod(method: string): never {
    const allow = [...this.routes.keys()].join(', ');
    throw new Problem('method_not_allowed', `${method} is not allowed; ${allow} are`, { allow });
  }

  private answerError(request: SessionRequest, error: unknown): void {
    // The client must not take the first part of a response for all of it.
    if (request.rawResponse.headersSent) return void request.rawResponse.destroy();
    const problem = problemOf(error);
    request.problem = problem;
    request.failure = reasonFor(error, problem);
    this.bodies.closeIfLarge(request);
    send(request, failed(problem, this.baseUri.instanceOf(request.raw.url as string)));
  }

  /** Counts, traces and logs a request by the status that the client has received. */
  private record(request: SessionRequest): void {
    const { method, key, trace, problem, startedAt, connection, raw, rawResponse } = request;
    const milliseconds = performance.now() - startedAt;
    // Node.js 20 reports a cut-off response as finished. A socket error proves nothing: it may follow the last byte.
    const isCutOff = connection.socket.destroyed && !connection.socket.errored;
    const isDisconnected = request.isAborted || isCutOff || !rawResponse.writableFinished;
    const status = isDisconnected ? CLIENT_DISCONNECTED : rawResponse.statusCode;
    request.bufferPool?.release(request);
    this.metrics.httpInFlight--;
    this.metrics.countRequest(method, status, milliseconds / 1000);
    trace?.end({
      method,
      route: this.baseUri.routeOf(raw.url as string),
      status,
      version: raw.httpVersion,
      scheme: connection.isTls ? 'https' : 'http',
      problem: problem?.problem,
      session: this.sessionHash.of(key),
    });
    const level = levelOf(request, status);
    if (!this.logger.isLevelEnabled(level)) return;
    if (level !== 'debug' && !this.lines[level].mayLog()) return;
    this.logger[level]({
      msg: 'session request',
      request_id: requestIdOf(raw.headers),
      trace_id: trace?.traceId,
      session: this.sessionHash.of(key),
      method,
      status,
      duration_ms: Math.round(milliseconds * 10) / 10,
      reason: isDisconnected ? 'The client disconnected before the end of the response' : request.failure,
    });
  }
}

function send({ raw, rawResponse }: SessionRequest, { status, headers, body }: SessionResponse): void {
  if (!raw.complete) dropBody(raw);
  rawResponse.writeHead(status, headers);
  // Node joins a string, but no buffer, to the head. Latin-1 has a character for each byte.
  if (body && body.length <= ONE_PIECE_BYTES) rawResponse.end(body.toString('latin1'), 'latin1');
  else rawResponse.end(body);
}

/** Expected outcomes have level `debug`: success, a missing session, an unmet precondition. AccessGuard logs what it refuses. */
function levelOf({ key, problem }: SessionRequest, status: number): 'debug' | 'warn' | 'error' {
  if (status >= 500) return 'error';
  const isMiss = status === 404 && key !== '';
  const isRefusedByGuard = status === 401 || (status === 403 && problem !== OTHER_SITE);
  return status < 400 || status === 412 || isMiss || isRefusedByGuard ? 'debug' : 'warn';
}

function problemOf(error: unknown): Problem {
  if (!(error instanceof StorageError)) return toProblem(error);
  // Each kind of StorageError is also the name of a problem.
  const { status, detail } = PROBLEMS[error.kind];
  return new Problem(error.kind, `${detail}: ${error.reason}`, status === 503 ? { 'retry-after': '1' } : {});
}
