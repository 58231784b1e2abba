import { maxHeaderSize, METHODS } from 'node:http';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import type { FastifyServerOptions } from 'fastify';
import type { Settings } from '../config/settings.js';
import { MAX_BODY_BYTES, METHODS_WITH_BODY } from './body-parsing.js';
import { BaseUri } from './request-target.js';
import { createServer } from './server.js';
import { tlsOptions } from './server-tls.js';

/** Creates Fastify on our own server. HttpServers connects the two, and handles the errors of connections. */
export function createFastifyAdapter(settings: Settings): FastifyAdapter {
  const baseUri = new BaseUri(settings);
  const options: FastifyServerOptions = {
    serverFactory: () => createServer(settings.tls && tlsOptions(settings.tls)),
    clientErrorHandler: () => undefined,
    rewriteUrl: (request) => baseUri.routerPathOf(request),
    // A key that is too long gets a 400 that says so. The router's own limit would make it a 404.
    routerOptions: { maxParamLength: 3 * maxHeaderSize },
    bodyLimit: MAX_BODY_BYTES,
    return503OnClosing: false,
  };
  const adapter = new FastifyAdapter(options);
  // Health checks answer every method.
  for (const method of METHODS)
    adapter
      .getInstance()
      .addHttpMethod(method, { hasBody: METHODS_WITH_BODY.includes(method), overrideExisting: true });
  return adapter;
}
