import { Injectable } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { listBaseUris } from '../config/namespaces/namespaces.js';
import { Settings } from '../config/settings.js';
import { isOnManagementPort } from './connections/connections.service.js';
import { RoutePortsService } from './route-ports.service.js';

declare module 'fastify' {
  interface FastifyRequest {
    /** Set by RequestHooksService if the request is for a session, even an invalid one. */
    sessionBaseUri?: string;
  }
}

/** The base URIs of all namespaces. SessionsController is mounted at each of them. */
@Injectable()
export class BaseUrisService {
  private readonly all: readonly string[];
  private readonly showsPaths: boolean;

  constructor(
    settings: Settings,
    private readonly ports: RoutePortsService,
  ) {
    this.all = listBaseUris(settings);
    this.showsPaths = settings.problem_instance === 'path';
  }

  /** Returns the base URI with which a path or a route begins. Base URIs cannot be nested. */
  find(path: string): string | undefined {
    return this.ports.isReserved(path) ? undefined : this.all.find((each) => path.startsWith(each));
  }

  /** Whether a route of Fastify is `:key` after a base URI, or is below that. */
  isSessionRoute(route: string): boolean {
    return this.all.some((each) => `${route}/`.startsWith(`${each}:key/`));
  }

  /**
   * Returns nothing on the management port, and if the router has found a route that is not for sessions. A request without a
   * route is for a session too if it is below a base URI: it is then counted, and gets the error of an invalid key.
   */
  findForSessionRequest({ raw, url, routeOptions }: FastifyRequest): string | undefined {
    const route = routeOptions.url;
    if (isOnManagementPort(raw) || (route !== undefined && !this.isSessionRoute(route))) return undefined;
    // The router also matches `/se%73sions/`. Kask refuses that form, because it would evade the path rules of a proxy.
    return this.find(parsePath(url));
  }

  /**
   * The `instance` of a problem document. A path is only shown if `problem_instance` allows it, because it contains the
   * session key; if a client has a wrong base URI, any path may contain one.
   */
  problemInstance({ url }: FastifyRequest): string {
    const path = parsePath(url);
    if (this.showsPaths || this.ports.isReserved(path)) return path;
    const baseUri = this.find(path);
    return baseUri === undefined ? '/' : `${baseUri}:key`;
  }
}

/** Returns the path of a request target, still percent-encoded. Proxies may send `http://host/path` (RFC 9112 section 3.2.2). */
export function parsePath(target: string): string {
  const path = target.startsWith('/') ? target : target.replace(/^https?:\/\/[^/?]*\/?/i, '/');
  const query = path.indexOf('?');
  return query === -1 ? path : path.slice(0, query);
}
