import { type ArgumentsHost, Catch, type ExceptionFilter } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { Exchange } from '../../../http/exchange.js';
import { ProblemFilter } from '../../../http/problems/problem.filter.js';
import { AccessDeniedException } from '../../access/access.guard.js';

/**
 * Counts the refused requests for sessions, and leaves the response to ProblemFilter. The metrics do not show
 * whether a refused client had a certificate, which distinguishes it from a scanner.
 */
@Catch(AccessDeniedException)
export class RefusalsFilter implements ExceptionFilter<AccessDeniedException> {
  readonly counts = { forbidden: 0, unidentified: 0, anonymous: 0 };

  constructor(private readonly problems: ProblemFilter) {}

  catch(refusal: AccessDeniedException, host: ArgumentsHost): void {
    const { exchange } = host.switchToHttp().getRequest<FastifyRequest>();
    if (exchange.sessionBaseUri) {
      if (refusal.getStatus() === 403) this.counts.forbidden++;
      else this.counts[hasCertificate(exchange) ? 'unidentified' : 'anonymous']++;
    }
    this.problems.catch(refusal, host);
  }
}

/** Whether a request has come with a certificate, valid or not, of its peer or from a proxy. */
function hasCertificate({ headers, peer }: Exchange): boolean {
  return headers['x-forwarded-client-cert'] !== undefined || peer.hasSentCertificate();
}
