import { METHODS } from 'node:http';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyServerOptions } from 'fastify';
import type { Settings } from '../config/settings.js';
import { MAX_BODY_BYTES, METHODS_WITH_BODY } from './body-parsing.js';
import { BaseUris, isSessionRoute, SESSION_ROUTE } from './base-uris.js';
import { createServer } from './server.js';
import { serverTlsOptions } from './tls/server-tls.js';

/** Creates Fastify on our own server. HttpServers connects the two, and handles the errors of connections. */
export function createFastifyAdapter(settings: Settings): FastifyAdapter {
  const baseUri = new BaseUris(settings);
  const options: FastifyServerOptions = {
    serverFactory: () => createServer(settings.tls && serverTlsOptions(settings.tls)),
    clientErrorHandler: () => undefined,
    rewriteUrl: (request) => baseUri.routerPathOf(request),
    bodyLimit: MAX_BODY_BYTES,
    return503OnClosing: false,
  };
  const adapter = new FastifyAdapter(options);
  // Health checks answer every method.
  for (const method of METHODS)
    adapter
      .getInstance()
      .addHttpMethod(method, { hasBody: METHODS_WITH_BODY.includes(method), overrideExisting: true });
  adapter.getInstance().addHook('onRoute', ({ url }) => {
    if (isSessionRoute(url) && !`${url}/`.startsWith(`${SESSION_ROUTE}/`))
      throw new Error(
        `The route ${url} cannot be reached: routes for sessions have to begin with ${SESSION_ROUTE}`,
      );
  });
  return adapter;
}
