import type { IncomingMessage, ServerResponse } from 'node:http';
import { NestFactory } from '@nestjs/core';
import type { NestFastifyApplication } from '@nestjs/platform-fastify';
import { PARAMS_PROVIDER_TOKEN, PinoLogger } from 'nestjs-pino';
import type { Logger } from 'pino';
import { AppModule } from './app.module.js';
import type { Settings } from './config/settings.js';
import type { SettingsSource } from './config/settings-source.js';
import { HttpConnections } from './http/connections.js';
import { createFastifyAdapter, NestRouter } from './http/nest-router.js';
import { HttpServers } from './http/servers.js';
import { FrameworkLogger } from './logging/logger.js';
import { Readiness } from './modules/health/readiness.js';
import { Metrics } from './modules/metrics/metrics.js';
import { SessionRequests } from './modules/sessions/session-requests.js';

/** The parts that commands/serve.ts starts and stops. */
export type Application = Awaited<ReturnType<typeof createApplication>>;

/** Puts the modules and the servers together. */
export async function createApplication(settings: Settings, source: SettingsSource, logger: Logger) {
  const nest = await createNest(settings, source, logger);
  const sessions = nest.get(SessionRequests);
  const router = nest.get(NestRouter);

  const serve = (request: IncomingMessage, response: ServerResponse): void => {
    if (!sessions.serve(request, response)) router.serve(request, response);
  };

  const servers = nest.get(HttpServers);
  servers.main.on('request', serve);
  servers.management?.on('request', router.serve);

  const connections = nest.get(HttpConnections);
  const readiness = nest.get(Readiness);
  const metrics = nest.get(Metrics);
  return { nest, servers, connections, readiness, metrics, settings, logger };
}

async function createNest(
  settings: Settings,
  source: SettingsSource,
  logger: Logger,
): Promise<NestFastifyApplication> {
  const nest = await NestFactory.create<NestFastifyApplication>(
    AppModule.with(settings, source, logger),
    createFastifyAdapter(settings),
    // Errors are thrown, and kask.ts reports them in one line.
    { logger: false, bodyParser: false, abortOnError: false },
  );
  nest.useLogger(new FrameworkLogger(await nest.resolve(PinoLogger), nest.get(PARAMS_PROVIDER_TOKEN)));
  return nest;
}
