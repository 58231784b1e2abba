import { Injectable } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { listBaseUris } from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import { RoutePortsService } from './route-ports.service.js';

/**
 * Distinguishes the paths of sessions from other paths, by the base URIs of all namespaces.
 * SessionsController is mounted at each base URI.
 */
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

  /**
   * Returns the base URI with which a path begins, or undefined if there is none or the path is reserved. At
   * most one base URI matches, because they cannot be nested.
   */
  find(path: string): string | undefined {
    return this.ports.isReserved(path) ? undefined : this.all.find((each) => path.startsWith(each));
  }

  /**
   * Whether the pattern of a route is `:key` directly after a base URI, or continues it as `:key/ttl` does.
   */
  isSessionRoute(route: string): boolean {
    return this.all.some((each) => `${route}/`.startsWith(`${each}:key/`));
  }

  /**
   * Returns the base URI of a request on the main port. Returns undefined if the router has found a route
   * that is not for sessions.
   *
   * A request below a base URI counts as a request for a session even if it matches no route. It then appears
   * in the metrics of sessions, and gets the error of an invalid key.
   */
  findForSessionRequest({ url, routeOptions }: FastifyRequest): string | undefined {
    const route = routeOptions.url;
    if (route !== undefined && !this.isSessionRoute(route)) return undefined;
    // The router also matches `/se%73sions/`. Kask refuses that form, because it would evade the path rules
    // of a proxy.
    return this.find(parsePath(url));
  }

  /**
   * Returns the member `instance` of a problem document (RFC 9457 section 3.1.5). This is the path of the
   * request only if the path is reserved, or with `problem_instance: path`. Otherwise `:key` replaces the
   * session key. A path outside the base URIs becomes `/`, because it contains a key too if the client has a
   * wrong base URI.
   */
  problemInstance({ url }: FastifyRequest): string {
    const path = parsePath(url);
    if (this.showsPaths || this.ports.isReserved(path)) return path;
    const baseUri = this.find(path);
    return baseUri === undefined ? '/' : `${baseUri}:key`;
  }
}

/**
 * Returns the path of a request target, still percent-encoded. Proxies may send `http://host/path` (RFC 9112
 * section 3.2.2).
 */
export function parsePath(target: string): string {
  const path = target.startsWith('/') ? target : target.replace(/^https?:\/\/[^/?]*\/?/i, '/');
  const query = path.indexOf('?');
  return query === -1 ? path : path.slice(0, query);
}
