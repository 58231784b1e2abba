import type { IncomingHttpHeaders } from 'node:http';
import { Injectable, type OnModuleInit } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { isLocalHost } from '../../config/addresses.js';
import { Settings } from '../../config/settings.js';
import { pathOf } from '../../http/base-uris.service.js';
import { HttpHooksService, type SessionSteps } from '../../http/http-hooks.service.js';
import { Problem } from '../../http/problems/problem.js';
import { refuseMethod } from '../../http/request-rules.js';
import { NamespacesService } from '../namespaces/namespaces.service.js';
import { problemOfUnroutedKey, refuseQuery, validateKey } from './session-key.js';

const OTHER_SITE = new Problem('forbidden', 'Pages of other sites have no access to sessions');

/**
 * The first steps of a request below a base URI. They run before the guards, and also for requests without a route. Nest calls
 * no lifecycle hooks of a request-scoped provider, so this class must not depend on one.
 */
@Injectable()
export class SessionHooksService implements SessionSteps, OnModuleInit {
  constructor(
    private readonly httpHooks: HttpHooksService,
    private readonly namespaces: NamespacesService,
    private readonly settings: Settings,
  ) {}

  onModuleInit(): void {
    this.httpHooks.useForSessions(this);
  }

  accept(request: FastifyRequest, baseUri: string): void {
    if (this.isFromOtherSite(request.headers)) throw OTHER_SITE;
    if (request.is404) {
      refuseMethod(request);
      refuseMethod(request, `${baseUri}:key`);
      refuseQuery(request.url);
      throw problemOfUnroutedKey(pathOf(request.url).slice(baseUri.length));
    }
    if (request.routeOptions.url === `${baseUri}:key`) refuseQuery(request.url);
    const { key } = request.params as { key: string };
    validateKey(key);
    request.session = { key, namespace: this.namespaces.of(baseUri, key), trace: request.trace };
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
}
