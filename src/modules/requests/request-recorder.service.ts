import { Injectable } from '@nestjs/common';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import {
  ClientDisconnectedException,
  RouteNotFoundException,
} from '../../http/problems/problem.exception.js';
import { RoutePortsService } from '../../http/routes/route-ports.service.js';
import { clientLineThrottle, type LogThrottle } from '../../logging/log-throttle.js';
import { parseRequestId } from '../../logging/request-id.js';
import { SessionHashService } from '../../logging/session-hash.service.js';
import { AccessDeniedException } from '../access/access.guard.js';
import { RequestMetrics, UNMATCHED } from '../metrics/request.metrics.js';
import type { RequestTrace } from '../tracing/request-trace.js';
import { TracerService } from '../tracing/tracer.service.js';

declare module 'fastify' {
  interface FastifyRequest {
    /** Undefined if the request is not traced. */
    trace?: RequestTrace;
  }
}

/**
 * The status that is recorded if the client disconnects before the end of the response. HTTP does not define
 * 499, but proxies use it for the same case.
 */
const CLIENT_DISCONNECTED = 499;

interface RequestSummary {
  /** The pattern of the route, such as `/notes/:id`, or UNMATCHED. */
  route: string;
  status: number;
  durationMs: number;
}

/**
 * Counts and logs each request by the pattern of its route and the status that the client has received. A URL
 * may contain a session key, so none is recorded. Requests for sessions are also timed and traced.
 */
@Injectable()
export class RequestRecorderService {
  private readonly logger: Logger;
  /** A rate limit for each message and level, so that errors of clients do not suppress those of Kask. */
  private readonly lines: LogThrottle;

  constructor(
    private readonly metrics: RequestMetrics,
    private readonly sessionHash: SessionHashService,
    private readonly tracer: TracerService,
    private readonly ports: RoutePortsService,
    { logger }: PinoLogger,
  ) {
    this.logger = logger;
    this.lines = clientLineThrottle(logger);
  }

  /**
   * Records a request when its response or its connection ends. Call it before any middleware, which may
   * answer the request itself.
   */
  begin(request: FastifyRequest, reply: FastifyReply): void {
    const startedAt = performance.now();
    if (request.sessionBaseUri) {
      request.trace = this.tracer.begin(request.headers, startedAt);
      this.metrics.beginSessionRequest();
    }
    // The hook `onResponse` does not run if the client disconnects.
    reply.raw.once('close', () => this.end(reply, performance.now() - startedAt));
  }

  private end(reply: FastifyReply, durationMs: number): void {
    const { method, sessionBaseUri } = reply.request;
    const status = isDisconnected(reply) ? CLIENT_DISCONNECTED : reply.statusCode;
    const summary = { route: routeLabel(reply), status, durationMs };
    this.metrics.countByRoute({ route: summary.route, code: status, method });
    if (sessionBaseUri) this.endSessionRequest(reply, summary);
    this.log(reply, summary);
  }

  private endSessionRequest(reply: FastifyReply, { status, durationMs }: RequestSummary): void {
    const { method, trace, session, sessionBaseUri, raw } = reply.request;
    this.metrics.endSessionRequest({ code: status, method }, durationMs / 1000);
    trace?.end({
      method,
      route: reply.request.routeOptions.url ?? `${sessionBaseUri}:key`,
      status,
      version: raw.httpVersion,
      scheme: 'encrypted' in raw.socket ? 'https' : 'http',
      problem: reply.failure?.problem.type,
      session: session && this.sessionHash.hash(session.key),
    });
  }

  private log(reply: FastifyReply, summary: RequestSummary): void {
    const { route, status, durationMs } = summary;
    const isForOperators = route !== UNMATCHED && this.ports.isOperatorRoute(reply.request);
    // Probes and scrapes repeat every few seconds, and ReadinessService logs why a process is not ready.
    if (isForOperators && !(status >= 500 && reply.failure)) return;
    const level = chooseLogLevel(reply, summary);
    if (!this.logger.isLevelEnabled(level)) return;
    const { method, trace, session, sessionBaseUri, headers } = reply.request;
    const msg = sessionBaseUri ? 'session request' : 'request outside base_uri';
    if (level !== 'debug' && !this.lines.mayLog(`${level} ${msg}`)) return;
    const isCutOff = status === CLIENT_DISCONNECTED;
    this.logger[level]({
      msg,
      request_id: parseRequestId(headers),
      trace_id: trace?.traceId,
      session: session && this.sessionHash.hash(session.key),
      method,
      route: sessionBaseUri ? undefined : route,
      status,
      duration_ms: Math.round(durationMs * 10) / 10,
      reason: isCutOff ? 'The client disconnected before the end of the response' : reply.failure?.reason,
    });
  }
}

/** Returns the pattern of the route, or UNMATCHED if there is none or the port does not serve it. */
function routeLabel({ request, failure }: FastifyReply): string {
  return failure?.problem instanceof RouteNotFoundException
    ? UNMATCHED
    : (request.routeOptions.url ?? UNMATCHED);
}

function isDisconnected({ raw, failure }: FastifyReply): boolean {
  const { socket } = raw.req;
  // A socket error proves nothing: it may follow the last byte.
  const isCutOff = socket.destroyed && !socket.errored;
  return isCutOff || !raw.writableFinished || failure?.problem instanceof ClientDisconnectedException;
}

/**
 * Chooses the log level of a request: `error` for a server error, `warn` for a client's error or
 * disconnection, and `debug` for these expected results:
 * - success;
 * - a 404 that a route returns itself, as for an absent session;
 * - a renewal over the write budget, which the client repeats on a later page view;
 * - a refusal by AccessGuard, which logs it itself.
 */
function chooseLogLevel(
  { request, failure }: FastifyReply,
  { route, status }: RequestSummary,
): 'debug' | 'warn' | 'error' {
  if (status >= 500) return 'error';
  if (status === CLIENT_DISCONNECTED) return 'warn';
  const isValid = request.sessionBaseUri ? request.session !== undefined : route !== UNMATCHED;
  const isMiss = isValid && failure?.problem.type === 'not_found';
  const isPostponed = failure?.problem.type === 'over_budget' && request.method === 'PATCH';
  const isDenied = failure?.problem instanceof AccessDeniedException;
  return status < 400 || isMiss || isPostponed || isDenied ? 'debug' : 'warn';
}
