import { type ArgumentsHost, Catch, type ExceptionFilter } from '@nestjs/common';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { RateLimitedLogger } from '../logging/rate-limited-logger.js';
import { requestIdOf } from './headers.js';
import { type Problem, PROBLEM_CONTENT_TYPE, reasonFor, toProblem } from './problem.js';
import { BaseUri } from './request-target.js';

declare module 'fastify' {
  interface FastifyReply {
    /** Set if the response is an error. The reason is for the log, and contains no session key. */
    failure?: { problem: Problem; reason: string };
  }
}

/** Answers every error with a problem document. */
@Catch()
export class ProblemFilter implements ExceptionFilter {
  private readonly lines: RateLimitedLogger;

  constructor(
    private readonly baseUri: BaseUri,
    private readonly logger: PinoLogger,
  ) {
    this.lines = new RateLimitedLogger(logger.logger);
  }

  catch(error: unknown, host: ArgumentsHost): void {
    const request = host.switchToHttp().getRequest<FastifyRequest>();
    const reply = host.switchToHttp().getResponse<FastifyReply>();
    const problem = toProblem(error);
    const reason = reasonFor(error, problem);
    reply.failure = { problem, reason };
    // A request for a session has its own log line.
    if (problem.status === 500 && !this.baseUri.targetOf(request)) this.log(request, reason);
    // The client must not take the first part of a response for all of it.
    if (reply.raw.headersSent) return void reply.raw.destroy();
    void reply
      .code(problem.status)
      .headers({ ...problem.headers, 'content-type': PROBLEM_CONTENT_TYPE })
      // For a string Fastify would add a charset, which this media type does not have.
      .send(Buffer.from(problem.document(this.baseUri.instanceOf(request.originalUrl))));
  }

  private log({ headers, routeOptions }: FastifyRequest, reason: string): void {
    if (!this.lines.mayLog()) return;
    const request_id = requestIdOf(headers);
    this.logger.error({ msg: 'request failed', request_id, route: routeOptions.url, reason });
  }
}
