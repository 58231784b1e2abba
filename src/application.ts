import { setTimeout as sleep } from 'node:timers/promises';
import { type INestApplication, ValidationPipe } from '@nestjs/common';
import { type NestApplication, NestFactory } from '@nestjs/core';
import { PARAMS_PROVIDER_TOKEN, PinoLogger } from 'nestjs-pino';
import { AppModule, type AppOptions } from './app.module.js';
import { Settings } from './config/settings.js';
import { createFastifyAdapter } from './http/fastify-adapter.js';
import { ServersService } from './http/servers.service.js';
import { FrameworkLogger } from './logging/logger.js';
import { GracefulShutdownService } from './modules/health/graceful-shutdown.service.js';

/** Creates the application, and resolves when it listens. */
export async function bootstrap(options: AppOptions): Promise<INestApplication> {
  const { settings, log } = options;
  const app = await NestFactory.create(
    AppModule.register(options),
    createFastifyAdapter(settings),
    // Errors are thrown, and runCommandLine reports them.
    // Only JSON is parsed: Nest's parser for forms would take `curl -d '{…}'` for a form without known fields.
    { bufferLogs: true, autoFlushLogs: false, abortOnError: false, bodyParser: false },
  );
  await configure(app);
  const origins = await listen(app);
  log.logger.info({ ...origins, base_uri: settings.base_uri, storage: settings.storage }, 'listening');
  return app;
}

/** The place for `app.useGlobalGuards`, `app.useGlobalPipes` and the like. The tests call this function too. */
export async function configure(app: INestApplication): Promise<void> {
  app.useLogger(new FrameworkLogger(await app.resolve(PinoLogger), app.get(PARAMS_PROVIDER_TOKEN)));
  app.flushLogs();
  // Not `forbidNonWhitelisted`: it answers with names from the body, which may be session keys.
  app.useGlobalPipes(new ValidationPipe({ transform: true, whitelist: true }));
}

/** Replaces `app.listen`, which knows neither the management port nor the mode of a Unix socket. Resolves with the origins. */
export async function listen(app: INestApplication): ReturnType<ServersService['listen']> {
  await app.init();
  return app.get(ServersService).listen();
}

/**
 * Closes the application after a signal, with its lifecycle hooks, and resolves with the exit code: 1 if requests were cut off.
 * `app.enableShutdownHooks()` does no harm, but knows no second signal, time limit or exit code.
 */
export async function stop(
  app: INestApplication,
  signals: { signal: NodeJS.Signals; second: Promise<NodeJS.Signals> },
): Promise<number> {
  const { shutdown_delay_ms: delayMs, shutdown_timeout_ms: timeoutMs } = app.get(Settings);
  const { logger } = await app.resolve(PinoLogger);
  const shutdown = app.get(GracefulShutdownService);
  const second = signals.second.then((signal) => shutdown.skipDelay(signal));
  const timeout = Promise.race([second, sleep(delayMs, undefined, { ref: false })]).then(() =>
    sleep(timeoutMs, 'timeout'),
  );
  const outcome = await Promise.race([(app as NestApplication).close(signals.signal), timeout]);
  if (outcome === 'timeout') logger.warn('shutdown timed out: the storage was not closed');
  return shutdown.requestsCutOff > 0 ? 1 : 0;
}
