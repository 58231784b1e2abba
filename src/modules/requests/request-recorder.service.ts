import { Injectable } from '@nestjs/common';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import {
  ClientDisconnectedException,
  RouteNotFoundException,
} from '../../http/problems/problem.exception.js';
import { RoutePortsService } from '../../http/route-ports.service.js';
import { RateLimitedLogger } from '../../logging/rate-limited-logger.js';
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

/** Not a status of HTTP, but proxies use it for the same case: the client disconnected before the end of the response. */
const CLIENT_DISCONNECTED = 499;

interface Outcome {
  /** The pattern, such as `/notes/:id`, or UNMATCHED. */
  route: string;
  status: number;
  durationMs: number;
}

/**
 * Counts and logs each request by the pattern of its route and the status that the client has received. A URL may contain a session
 * key, so none is recorded. Requests for sessions are also timed and traced.
 */
@Injectable()
export class RequestRecorderService {
  private readonly logger: Logger;
  /** One limit for each message and level, so that errors of clients do not suppress errors of the service. */
  private readonly lines = new Map<string, RateLimitedLogger>();

  constructor(
    private readonly metrics: RequestMetrics,
    private readonly sessionHash: SessionHashService,
    private readonly tracer: TracerService,
    private readonly ports: RoutePortsService,
    { logger }: PinoLogger,
  ) {
    this.logger = logger;
  }

  /** Has to be called first for each request, before any middleware. */
  begin(request: FastifyRequest, reply: FastifyReply): void {
    const startedAt = performance.now();
    if (request.sessionBaseUri) {
      request.trace = this.tracer.begin(request.headers, startedAt);
      this.metrics.begin();
    }
    // The hook `onResponse` does not run if the client disconnects.
    reply.raw.once('close', () => this.end(reply, performance.now() - startedAt));
  }

  private end(reply: FastifyReply, durationMs: number): void {
    const { method, sessionBaseUri } = reply.request;
    const status = isDisconnected(reply) ? CLIENT_DISCONNECTED : reply.statusCode;
    const outcome = { route: routeOf(reply), status, durationMs };
    this.metrics.count({ route: outcome.route, code: status, method });
    if (sessionBaseUri) this.endSessionRequest(reply, outcome);
    this.log(reply, outcome);
  }

  private endSessionRequest(reply: FastifyReply, { status, durationMs }: Outcome): void {
    const { method, trace, session, sessionBaseUri, raw } = reply.request;
    this.metrics.end({ code: status, method }, durationMs / 1000);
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

  private log(reply: FastifyReply, outcome: Outcome): void {
    const { route, status, durationMs } = outcome;
    const isForOperators = route !== UNMATCHED && this.ports.isOperatorRoute(reply.request);
    // Probes and scrapes repeat every few seconds, and ReadinessService logs why a process is not ready.
    if (isForOperators && !(status >= 500 && reply.failure)) return;
    const level = levelOf(reply, outcome);
    if (!this.logger.isLevelEnabled(level)) return;
    const { method, trace, session, sessionBaseUri, headers } = reply.request;
    const msg = sessionBaseUri ? 'session request' : 'request outside base_uri';
    if (level !== 'debug' && !this.limitOf(`${level} ${msg}`).mayLog()) return;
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

  private limitOf(kind: string): RateLimitedLogger {
    const limit = this.lines.get(kind) ?? new RateLimitedLogger(this.logger);
    this.lines.set(kind, limit);
    return limit;
  }
}

/** The router also finds routes that the port of the request does not serve. */
function routeOf({ request, failure }: FastifyReply): string {
  return failure?.problem instanceof RouteNotFoundException
    ? UNMATCHED
    : (request.routeOptions.url ?? UNMATCHED);
}

function isDisconnected({ raw, failure }: FastifyReply): boolean {
  const { socket } = raw.req;
  // Node.js 20 reports a cut-off response as finished. A socket error proves nothing: it may follow the last byte.
  const isCutOff = socket.destroyed && !socket.errored;
  return isCutOff || !raw.writableFinished || failure?.problem instanceof ClientDisconnectedException;
}

/**
 * Expected outcomes have level `debug`: success, a route's own 404 as for a missing session, and a renewal over the budget, which a later page repeats.
 * AccessGuard logs what it refuses.
 */
function levelOf({ request, failure }: FastifyReply, { route, status }: Outcome): 'debug' | 'warn' | 'error' {
  if (status >= 500) return 'error';
  if (status === CLIENT_DISCONNECTED) return 'warn';
  const isValid = request.sessionBaseUri ? request.session !== undefined : route !== UNMATCHED;
  const isMiss = isValid && failure?.problem.type === 'not_found';
  const isPostponed = failure?.problem.type === 'over_budget' && request.method === 'PATCH';
  const isDenied = failure?.problem instanceof AccessDeniedException;
  return status < 400 || isMiss || isPostponed || isDenied ? 'debug' : 'warn';
}
