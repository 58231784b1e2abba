import { isatty } from 'node:tty';
import type { Settings } from '../config/settings.js';
import { stackWithoutMessage } from '../logging/error-stack.js';
import type { LogOutputs } from '../logging/logger.js';
import type { CommandContext } from './command-line.js';
import { ExitCode } from './terminal.js';

/** Runs the service until a signal stops it. Resolves with the exit code. */
export async function run({ source, signals }: CommandContext): Promise<number> {
  const { settings, warnings } = source.load();
  const log = await startLog(settings);
  // Renewal hooks and log rotation send SIGHUP to ask for a reload. In a terminal, the signal means that the terminal has
  // closed, and the process has to end.
  if (![0, 1, 2].some(isatty))
    process.on('SIGHUP', () => log.logger.info('SIGHUP ignored: reloads need no signal'));
  for (const warning of warnings) log.logger.warn(warning);
  try {
    // Imported late: mistakes in the settings are reported before Nest loads.
    const { start, stop } = await import('../application.js');
    const options = { settings, source, log };
    const starting = start(options);
    const early = await Promise.race([signals.first, starting.then(() => undefined)]);
    if (!early) return await stop(await starting, { signal: await signals.first, second: signals.second });
    log.logger.info({ signal: early }, 'stopped before listening');
    return ExitCode.ok;
  } finally {
    await log.end();
  }
}

async function startLog(settings: Settings): Promise<LogOutputs> {
  const { LogOutputs } = await import('../logging/logger.js');
  const outputs = new LogOutputs(settings);
  process.on('uncaughtException', (error) => {
    outputs.logger.fatal({ reason: stackWithoutMessage(error) }, 'uncaught exception');
    void outputs.end().finally(() => process.exit(ExitCode.internalError));
  });
  return outputs;
}
