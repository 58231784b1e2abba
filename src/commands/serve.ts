import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { Application } from '../application.js';
import { DRAIN_SHARE, type Settings } from '../config/settings.js';
import type { SettingsSource } from '../config/settings-source.js';
import type { LogOutputs } from '../logging/logger.js';
import { stackWithoutMessage } from '../logging/error-stack.js';
import type { CommandContext } from './command-line.js';
import type { StopSignals } from './stop-signals.js';
import { ExitCode } from './terminal.js';

/** Runs the service until a signal stops it. Resolves with the exit code. */
export async function run({ source, signals }: CommandContext): Promise<number> {
  const { settings, warnings } = source.load();
  const outputs = await startLog(settings);
  const { logger } = outputs;
  for (const warning of warnings) logger.warn(warning);
  try {
    const starting = start(settings, source, logger);
    const signal = await Promise.race([signals.first, starting.then(() => undefined)]);
    if (signal) {
      logger.info({ signal }, 'stopped before listening');
      return 0;
    }
    const application = await starting;
    application.metrics.counts('kask_log_lines_dropped_total', 'Lost log lines, by output', () =>
      Object.entries(outputs.dropped).map(([output, value]) => ({ labels: { output }, value })),
    );
    return await stopOn(signals, application);
  } finally {
    await outputs.end();
  }
}

/** Imports its modules late, like `start`: they load Nest, and mistakes in the settings are reported before that. */
async function startLog(settings: Settings): Promise<LogOutputs> {
  const { LogOutputs } = await import('../logging/logger.js');
  const outputs = new LogOutputs(settings);
  process.on('uncaughtException', (error) => {
    outputs.logger.fatal({ reason: stackWithoutMessage(error) }, 'uncaught exception');
    void outputs.end().finally(() => process.exit(ExitCode.internalError));
  });
  return outputs;
}

async function start(settings: Settings, source: SettingsSource, logger: Logger): Promise<Application> {
  const { createApplication } = await import('../application.js');
  const application = await createApplication(settings, source, logger);
  const { nest, servers } = application;
  // Health checks arrive as soon as a port is open, and a request before Fastify is ready ends the process.
  await nest.init();
  await nest.getHttpAdapter().getInstance().ready();
  const origins = await servers.listen();
  const { base_uri, storage } = settings;
  logger.info({ ...origins, base_uri, storage }, 'listening');
  return application;
}

/**
 * Stops the service after a signal: it reports that it is not ready, serves until load balancers have noticed or a second
 * signal arrives, finishes the running requests, and closes the storage. The exit code is 1 if requests were cut off.
 */
async function stopOn(signals: StopSignals, application: Application): Promise<number> {
  const { nest, servers, connections, readiness, settings, logger } = application;
  const { shutdown_delay_ms: delay_ms, shutdown_timeout_ms: timeoutMs } = settings;
  const signal = await signals.first;
  readiness.shutDown();
  logger.info({ signal, delay_ms }, 'shutting down: not ready, still serving');
  const second = await Promise.race([signals.second, sleep(delay_ms, undefined)]);
  if (second) logger.info({ signal: second }, 'second signal: draining without further delay');

  const timeout = sleep(timeoutMs, 'timeout');
  await Promise.race([servers.close(), sleep(timeoutMs * DRAIN_SHARE)]);
  const requests = connections.requestsInFlight;
  servers.main.closeAllConnections();
  const outcome = await Promise.race([nest.close(), timeout]);
  if (outcome === 'timeout') logger.warn('shutdown timed out: the storage was not closed');
  if (requests > 0) logger.error({ requests }, 'shutdown timed out: requests in flight were cut off');
  return requests > 0 ? 1 : 0;
}
