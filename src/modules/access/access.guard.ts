import { type CanActivate, type ExecutionContext, Injectable } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import type { FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import type { Counter } from 'prom-client';
import type { Permission } from '../../config/sections/authorization-settings.js';
import { isAuthenticationRequired, Settings } from '../../config/settings.js';
import { isOnManagementPort } from '../../http/connections/connections.service.js';
import { Problem } from '../../http/problems/problem.js';
import { RateLimitedLogger } from '../../logging/rate-limited-logger.js';
import { Public, Requires } from './access.decorators.js';
import { type Client, ClientIdentification } from './client-identity.js';
import type { RequestedSession } from './permissions.js';

/** Maximum characters of a refused identity in the log: a forwarded header may contain thousands. */
const MAX_LOGGED_IDENTITY = 512;

// RFC 9110 section 15.5.2 requires a challenge in each 401. No registered scheme describes client certificates.
const NOT_AUTHORIZED = new Problem('not_authorized', undefined, { 'www-authenticate': 'Client-Certificate' });
const FORBIDDEN = new Problem('forbidden');

/** Whether a problem is one of AccessGuard, which logs its refusals itself. */
export function isAccessDenied(problem: Problem | undefined): boolean {
  return problem === NOT_AUTHORIZED || problem === FORBIDDEN;
}

/** Checks the identity of the client and the permission that a route requires, before the request body is read. */
@Injectable()
export class AccessGuard implements CanActivate {
  /** Undefined with `authentication: none`, which allows everything to every client. */
  private readonly clients: ClientIdentification | undefined;
  private readonly lines: RateLimitedLogger;

  constructor(
    settings: Settings,
    private readonly reflector: Reflector,
    private readonly logger: PinoLogger,
    @InjectMetric('kask_access_refused_total') private readonly refused: Counter<'problem'>,
  ) {
    if (isAuthenticationRequired(settings)) this.clients = new ClientIdentification(settings);
    this.lines = new RateLimitedLogger(logger.logger);
    for (const { problem } of [NOT_AUTHORIZED, FORBIDDEN]) refused.inc({ problem }, 0);
  }

  /** Throws the 401 of an unknown client, and the 403 of a client without the permission, or without access to the session. */
  canActivate(context: ExecutionContext): boolean {
    if (!this.clients) return true;
    const route = [context.getHandler(), context.getClass()];
    const permission = this.reflector.getAllAndOverride<Permission | undefined>(Requires, route);
    if (!permission && this.reflector.getAllAndOverride(Public, route)) return true;
    const { raw, session } = context
      .switchToHttp()
      .getRequest<FastifyRequest & { session?: RequestedSession }>();
    // On the management port, the network decides which clients have access.
    if (permission === 'metrics' && isOnManagementPort(raw)) return true;

    const client = this.clients.clientOf(raw);
    if (client.identity === '') throw this.refuse(client, NOT_AUTHORIZED);
    if (!permission || !client.permissions?.allows(permission, session)) throw this.refuse(client, FORBIDDEN);
    return true;
  }

  reload(settings: Settings): void {
    this.clients?.reload(settings);
  }

  /** Counts each refusal, and logs the first one of a client on a connection. */
  private refuse(client: Client, refusal: Problem): Problem {
    this.refused.inc({ problem: refusal.problem });
    if (!client.isRefusalLogged) {
      client.isRefusalLogged = true;
      const identity = client.identity.slice(0, MAX_LOGGED_IDENTITY) || 'none';
      if (this.lines.mayLog())
        this.logger.warn({ msg: 'client refused', identity, status: refusal.getStatus() });
    }
    return refusal;
  }
}
