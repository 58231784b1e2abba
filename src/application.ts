import { setTimeout as sleep } from 'node:timers/promises';
import type { INestApplication } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { PARAMS_PROVIDER_TOKEN, PinoLogger } from 'nestjs-pino';
import { AppModule, type AppOptions } from './app.module.js';
import { DRAIN_SHARE, Settings } from './config/settings.js';
import { createFastifyAdapter } from './http/fastify-adapter.js';
import { HttpServers } from './http/servers.js';
import { FrameworkLogger } from './logging/logger.js';
import { Readiness } from './modules/health/readiness.js';

/** Creates the application, and resolves when it listens. */
export async function start(options: AppOptions): Promise<INestApplication> {
  const { settings, log } = options;
  const app = await NestFactory.create(
    AppModule.register(options),
    createFastifyAdapter(settings),
    // Errors are thrown, and main.ts reports them in one line.
    { logger: false, bodyParser: false, abortOnError: false },
  );
  app.useLogger(new FrameworkLogger(await app.resolve(PinoLogger), app.get(PARAMS_PROVIDER_TOKEN)));
  await app.init();
  // `app.listen` knows neither the management port nor the mode of a Unix socket.
  const origins = await app.get(HttpServers).listen();
  log.logger.info({ ...origins, base_uri: settings.base_uri, storage: settings.storage }, 'listening');
  return app;
}

/**
 * Stops the application after a signal: it reports that it is not ready, serves until load balancers have noticed or a second
 * signal arrives, finishes the running requests, and closes the storage. Resolves with the exit code: 1 if requests were cut off.
 */
export async function stop(
  app: INestApplication,
  signals: { signal: NodeJS.Signals; second: Promise<NodeJS.Signals> },
): Promise<number> {
  const { shutdown_delay_ms: delay_ms, shutdown_timeout_ms: timeoutMs } = app.get(Settings);
  const { logger } = await app.resolve(PinoLogger);
  app.get(Readiness).shutDown();
  logger.info({ signal: signals.signal, delay_ms }, 'shutting down: not ready, still serving');
  const second = await Promise.race([signals.second, sleep(delay_ms, undefined)]);
  if (second) logger.info({ signal: second }, 'second signal: draining without further delay');

  const timeout = sleep(timeoutMs, 'timeout');
  const requests = await app.get(HttpServers).drain(timeoutMs * DRAIN_SHARE);
  const outcome = await Promise.race([app.close(), timeout]);
  if (outcome === 'timeout') logger.warn('shutdown timed out: the storage was not closed');
  if (requests > 0) logger.error({ requests }, 'shutdown timed out: requests in flight were cut off');
  return requests > 0 ? 1 : 0;
}
