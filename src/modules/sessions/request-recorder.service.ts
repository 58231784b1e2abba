import { Injectable } from '@nestjs/common';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import { RateLimitedLogger } from '../../logging/rate-limited-logger.js';
import { requestIdOf } from '../../logging/request-id.js';
import { SessionHashService } from '../../logging/session-hash.service.js';
import { isAccessDenied } from '../access/access.guard.js';
import { RequestMetrics } from '../metrics/request.metrics.js';
import type { RequestTrace } from '../tracing/request-trace.js';
import { TracerService } from '../tracing/tracer.service.js';
import { DISCONNECTED } from './request-bodies.service.js';

declare module 'fastify' {
  interface FastifyRequest {
    /** Undefined if the request is not traced. */
    trace?: RequestTrace;
  }
}

/** Not a status of HTTP, but proxies use it for the same case: the client disconnected before the end of the response. */
const CLIENT_DISCONNECTED = 499;

/** Counts, traces and logs each request for a session, by the status that the client has received. */
@Injectable()
export class RequestRecorderService {
  private readonly logger: Logger;
  /** One limit for each level, so that errors of clients do not suppress errors of the service. */
  private readonly lines: Record<'warn' | 'error', RateLimitedLogger>;

  constructor(
    private readonly metrics: RequestMetrics,
    private readonly sessionHash: SessionHashService,
    private readonly tracer: TracerService,
    { logger }: PinoLogger,
  ) {
    this.logger = logger;
    this.lines = { warn: new RateLimitedLogger(logger), error: new RateLimitedLogger(logger) };
  }

  begin(request: FastifyRequest, reply: FastifyReply): void {
    const startedAt = performance.now();
    request.trace = this.tracer.begin(request.headers, startedAt);
    this.metrics.begin();
    // The hook `onResponse` does not run if the client disconnects.
    reply.raw.once('close', () => this.end(reply, performance.now() - startedAt));
  }

  private end(reply: FastifyReply, durationMs: number): void {
    const { method, trace, session, sessionBaseUri, raw } = reply.request;
    const status = isDisconnected(reply) ? CLIENT_DISCONNECTED : reply.statusCode;
    this.metrics.end({ code: status, method }, durationMs / 1000);
    trace?.end({
      method,
      route: reply.request.routeOptions.url ?? `${sessionBaseUri}:key`,
      status,
      version: raw.httpVersion,
      scheme: 'encrypted' in raw.socket ? 'https' : 'http',
      problem: reply.failure?.problem.problem,
      session: session && this.sessionHash.of(session.key),
    });
    this.log(reply, status, durationMs);
  }

  private log(reply: FastifyReply, status: number, durationMs: number): void {
    const level = levelOf(reply, status);
    if (!this.logger.isLevelEnabled(level)) return;
    if (level !== 'debug' && !this.lines[level].mayLog()) return;
    const { method, trace, session, headers } = reply.request;
    const isCutOff = status === CLIENT_DISCONNECTED;
    this.logger[level]({
      msg: 'session request',
      request_id: requestIdOf(headers),
      trace_id: trace?.traceId,
      session: session && this.sessionHash.of(session.key),
      method,
      status,
      duration_ms: Math.round(durationMs * 10) / 10,
      reason: isCutOff ? 'The client disconnected before the end of the response' : reply.failure?.reason,
    });
  }
}

function isDisconnected({ raw, failure }: FastifyReply): boolean {
  const { socket } = raw.req;
  // Node.js 20 reports a cut-off response as finished. A socket error proves nothing: it may follow the last byte.
  const isCutOff = socket.destroyed && !socket.errored;
  return isCutOff || !raw.writableFinished || failure?.problem === DISCONNECTED;
}

/**
 * Expected outcomes have level `debug`: success, a missing session, and a renewal over the budget, which a later page repeats.
 * AccessGuard logs what it refuses.
 */
function levelOf({ request, failure }: FastifyReply, status: number): 'debug' | 'warn' | 'error' {
  if (status >= 500) return 'error';
  if (status === CLIENT_DISCONNECTED) return 'warn';
  const isMiss = failure?.problem.problem === 'not_found' && request.session !== undefined;
  const isPostponed = failure?.problem.problem === 'over_budget' && request.method === 'PATCH';
  return status < 400 || isMiss || isPostponed || isAccessDenied(failure?.problem) ? 'debug' : 'warn';
}
