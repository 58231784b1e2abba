import type { IncomingHttpHeaders } from 'node:http';
import { Injectable, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { isLocalHost } from '../../config/addresses.js';
import { Settings } from '../../config/settings.js';
import { HttpHooks } from '../../http/http-hooks.js';
import { Problem } from '../../http/problems/problem.js';
import { refuseMethod } from '../../http/request-rules.js';
import {
  BaseUris,
  encodedKeyOf,
  SESSION_ROUTE,
  type SessionTarget,
  withoutQuery,
} from '../../http/base-uris.js';
import { RequestRecorder } from './request-recorder.js';
import { parseSessionKey } from './session-key.js';
import { SessionsService } from './sessions.service.js';

const OTHER_SITE = new Problem('forbidden', 'Pages of other sites have no access to sessions');

/** Hooks of Fastify for the requests under a base URI. They run before the guards, and also for requests without a route. */
@Injectable()
export class SessionHooks implements OnModuleInit {
  constructor(
    private readonly adapterHost: HttpAdapterHost<FastifyAdapter>,
    private readonly httpHooks: HttpHooks,
    private readonly baseUri: BaseUris,
    private readonly recorder: RequestRecorder,
    private readonly sessions: SessionsService,
    private readonly settings: Settings,
  ) {}

  onModuleInit(): void {
    this.httpHooks.onRequest((request, reply) => {
      if (this.baseUri.targetOf(request)) this.recorder.begin(request, reply);
    });
    this.adapterHost.httpAdapter?.getInstance().addHook('preValidation', (request, _reply, done) => {
      const target = this.baseUri.targetOf(request);
      if (target) this.accept(request, target);
      done();
    });
  }

  /** Throws a Problem unless the request has a route and a valid key. */
  private accept(request: FastifyRequest, target: SessionTarget): void {
    const { baseUri, rest } = target;
    if (this.isFromOtherSite(request.headers)) throw OTHER_SITE;
    const params = request.params as { key?: string };
    if (request.is404 || params.key === undefined) {
      refuseMethod(request);
      // A path without any route is taken for an invalid key, which has more specific problems.
      refuseMethod(request, SESSION_ROUTE);
      // If the key is valid, the route is missing by our fault, and ProblemFilter answers 500.
      return void parseSessionKey(rest);
    }
    const query = rest.slice(withoutQuery(rest).length);
    // The router has not seen the key: see `BaseUris.routerPathOf`.
    const key = (params.key = parseSessionKey(encodedKeyOf(target) + query));
    request.session = { key, namespace: this.sessions.namespaceOf(baseUri, key), trace: request.trace };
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
