import { type ArgumentsHost, Catch, type ExceptionFilter } from '@nestjs/common';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import { RateLimitedLogger } from '../logging/rate-limited-logger.js';
import { requestIdOf } from './headers.js';
import { type Problem, PROBLEM_CONTENT_TYPE, reasonFor, toProblem } from './problem.js';
import { BaseUri } from './request-target.js';

/** Answers errors of Nest's controllers with problem documents, and logs unexpected ones. */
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
    const http = host.switchToHttp();
    const { originalUrl, routeOptions, headers } = http.getRequest<FastifyRequest>();
    const problem = toProblem(error);
    if (problem.status === 500 && this.lines.mayLog())
      this.logger.error({
        msg: 'request failed',
        request_id: requestIdOf(headers),
        route: routeOptions.url,
        reason: reasonFor(error, problem),
      });
    sendProblem(problem, this.baseUri.instanceOf(originalUrl), http.getResponse<FastifyReply>());
  }
}

export function sendProblem(problem: Problem, instance: string, reply: FastifyReply): void {
  void reply
    .code(problem.status)
    .headers({ ...problem.headers, 'content-type': PROBLEM_CONTENT_TYPE })
    // For a string Fastify would add a charset, which this media type does not have.
    .send(Buffer.from(problem.document(instance)));
}
