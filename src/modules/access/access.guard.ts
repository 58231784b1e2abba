import { type CanActivate, type ExecutionContext, Injectable } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import type { FastifyRequest } from 'fastify';
import { PinoLogger } from 'nestjs-pino';
import type { Counter } from 'prom-client';
import type { Permission } from '../../config/sections/authorization-settings.js';
import { isAuthenticationRequired, Settings } from '../../config/settings.js';
import { isOnManagementPort } from '../../http/connections/connections.service.js';
import { ProblemException } from '../../http/problems/problem.exception.js';
import { RateLimitedLogger } from '../../logging/rate-limited-logger.js';
import { Public, Requires } from './access.decorators.js';
import { type Client, ClientIdentification, findDateFault } from './client-identity.js';
import type { RequestedSession } from './permissions.js';

/** Maximum characters of a refused identity in the log: a forwarded header may contain thousands. */
const MAX_LOGGED_IDENTITY = 512;

const UNREADABLE = 'x-forwarded-client-cert has no readable certificate in Cert or Chain';

/**
 * The challenge that RFC 9110 section 15.5.2 requires in each 401. The scheme is Kask's own, because no
 * registered scheme describes client certificates.
 */
const CHALLENGE = { 'www-authenticate': 'Client-Certificate' };

/** A refusal that AccessGuard has already counted and logged. */
export class AccessDeniedException extends ProblemException {}

/**
 * Checks the identity of the client and the permission that a route requires, before the value of a session
 * is read.
 */
@Injectable()
export class AccessGuard implements CanActivate {
  private readonly clients: ClientIdentification;
  /** Whether every client may do everything, as with `authentication: none`. */
  private readonly isOpen: boolean;
  private readonly lines: RateLimitedLogger;

  constructor(
    settings: Settings,
    private readonly reflector: Reflector,
    private readonly logger: PinoLogger,
    @InjectMetric('kask_access_refused_total') private readonly refused: Counter<'problem'>,
  ) {
    this.clients = new ClientIdentification(settings);
    this.isOpen = !isAuthenticationRequired(settings);
    this.lines = new RateLimitedLogger(logger.logger);
    for (const problem of ['not_authorized', 'forbidden']) refused.inc({ problem }, 0);
  }

  /**
   * Returns true or throws an AccessDeniedException: 401 if the client has no valid identity, and 403 if it
   * lacks the permission or may not use the session.
   */
  canActivate(context: ExecutionContext): boolean {
    const { raw, session } = context
      .switchToHttp()
      .getRequest<FastifyRequest & { session?: RequestedSession }>();
    if (this.isOpen && raw.headers['x-forwarded-client-cert'] === undefined) return true;
    const route = [context.getHandler(), context.getClass()];
    const permission = this.reflector.getAllAndOverride<Permission | undefined>(Requires, route);
    if (!permission && this.reflector.getAllAndOverride(Public, route)) return true;
    // On the management port, the network decides which clients have access.
    if (permission === 'metrics' && isOnManagementPort(raw)) return true;

    const client = this.clients.identifyClient(raw);
    const peer = raw.socket.remoteAddress;
    // Also with `authentication: none`, because the proxy may be all that protects the sessions.
    if (findDateFault(client)) throw this.recordRefusal(client, 'not_authorized', peer);
    if (this.isOpen) return true;
    if (client.identity === '') throw this.recordRefusal(client, 'not_authorized', peer);
    // An identity grants nothing on the management port, where a client could forge the header of a proxy.
    if (!permission || isOnManagementPort(raw) || !client.permissions?.allows(permission, session))
      throw this.recordRefusal(client, 'forbidden', peer);
    return true;
  }

  /** Replaces the permissions of all clients, also on open connections. */
  reload(settings: Settings): void {
    this.clients.reload(settings);
  }

  /**
   * Counts a refusal, and returns the exception to throw. Logs only a client's first refusal on a connection.
   */
  private recordRefusal(
    client: Client,
    problem: 'not_authorized' | 'forbidden',
    peer: string | undefined,
  ): AccessDeniedException {
    const refusal = new AccessDeniedException(problem, undefined, problem === 'forbidden' ? {} : CHALLENGE);
    this.refused.inc({ problem });
    if (!client.isRefusalLogged) {
      client.isRefusalLogged = true;
      const identity = client.identity.slice(0, MAX_LOGGED_IDENTITY) || 'none';
      const reason = client.isUnreadable ? UNREADABLE : findDateFault(client);
      if (this.lines.mayLog())
        this.logger.warn({ msg: 'client refused', identity, peer, status: refusal.getStatus(), reason });
    }
    return refusal;
  }
}
