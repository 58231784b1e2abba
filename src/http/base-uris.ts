import type { IncomingMessage } from 'node:http';
import { Injectable } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { namespacesOf } from '../config/namespaces/namespaces.js';
import { Settings } from '../config/settings.js';
import { isOnManagementPort } from './connections/connections.js';

/** The path of SessionsController in the router. Clients use a `base_uri` in its place, whose default is the same. */
export const SESSIONS_PATH = '/v1/';
export const SESSION_ROUTE = `${SESSIONS_PATH}:key`;

/** A path without a route. */
const NOWHERE = '/-';

/** Endpoints that take precedence over session keys if `base_uri` is `/`. */
const OTHER_ENDPOINTS = new Set(['/healthz', '/healthz/live', '/healthz/ready', '/metrics', '/openapi']);

/** The target of a request for a session. */
export interface SessionTarget {
  readonly baseUri: string;
  /** The encoded key, and the query string if there is one. */
  readonly rest: string;
}

/** Recognizes requests for sessions by the request target as it was sent (RFC 9112 section 3.2). */
@Injectable()
export class BaseUris {
  private readonly baseUris: readonly string[];
  private readonly showsPaths: boolean;

  constructor(settings: Settings) {
    this.baseUris = [...new Set(namespacesOf(settings).map(({ base_uri }) => base_uri))];
    this.showsPaths = settings.problem_instance === 'path';
  }

  /** Returns nothing for requests that are not for a session, and so for all on the management port. */
  targetOf({ raw, originalUrl }: Pick<FastifyRequest, 'raw' | 'originalUrl'>): SessionTarget | undefined {
    return isOnManagementPort(raw) ? undefined : this.split(originalUrl);
  }

  /**
   * The path that Fastify routes, and that middleware and `request.url` show. Every base URI becomes SESSIONS_PATH, and the key
   * becomes the text `:key`, so that nobody logs it by mistake.
   */
  routerPathOf(raw: IncomingMessage): string {
    const originalUrl = raw.url as string;
    const target = this.targetOf({ raw, originalUrl });
    if (target) {
      const below = withoutQuery(target.rest).slice(encodedKeyOf(target).length);
      return SESSION_ROUTE + (isDecodable(below) ? below : NOWHERE);
    }
    // Fastify runs no hooks for targets such as `*` and `/%zz`.
    const path = pathOf(originalUrl);
    if (!path.startsWith('/') || !isDecodable(path)) return NOWHERE;
    // The routes of sessions are reached only through a base URI, and so never from the management port.
    return isSessionRoute(decodeURIComponent(withoutQuery(path))) ? NOWHERE : path;
  }

  /** Returns nothing for a request target outside the base URIs. */
  split(target: string): SessionTarget | undefined {
    const path = pathOf(target);
    const baseUri = this.baseUris.find((each) => path.startsWith(each));
    if (!baseUri || (baseUri === '/' && isOtherEndpoint(path))) return undefined;
    return { baseUri, rest: path.slice(baseUri.length) };
  }

  /**
   * The `instance` of a problem document. A path is only shown if `problem_instance` allows it, because it contains the
   * session key; if a client has a wrong base URI, any path may contain one.
   */
  instanceOf(target: string): string {
    if (this.showsPaths || isOtherEndpoint(target)) return withoutQuery(pathOf(target));
    return this.routeOf(target);
  }

  /** Returns the path of a request for a session with `:key` in place of the key, and `/` for other requests. */
  routeOf(target: string): string {
    const session = this.split(target);
    return session ? `${session.baseUri}:key` : '/';
  }
}

/** The first segment after the base URI, as it was sent. */
export function encodedKeyOf({ rest }: SessionTarget): string {
  const end = rest.search(/[/?]/);
  return end === -1 ? rest : rest.slice(0, end);
}

/** Whether a path of the router is one of SessionsController. */
export function isSessionRoute(path: string): boolean {
  return `${path}/`.startsWith(SESSIONS_PATH);
}

export function withoutQuery(target: string): string {
  const query = target.indexOf('?');
  return query === -1 ? target : target.slice(0, query);
}

/** Whether the percent-encoding of the path is valid UTF-8. */
export function isDecodable(target: string): boolean {
  try {
    decodeURIComponent(withoutQuery(pathOf(target)));
    return true;
  } catch {
    return false;
  }
}

/** Proxies may send the absolute form, `http://host/path`. */
function pathOf(target: string): string {
  if (target.startsWith('/')) return target;
  const scheme = target.indexOf('://');
  if (scheme === -1) return target;
  const path = target.slice(scheme + 3).search(/[/?]/);
  return path === -1 ? '/' : target.slice(scheme + 3 + path);
}

function isOtherEndpoint(target: string): boolean {
  return OTHER_ENDPOINTS.has(withoutQuery(pathOf(target)));
}
