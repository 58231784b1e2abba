import type { SettingsSource } from '../config/reader/settings-source.js';
import { Settings } from '../config/settings.js';
import { LogOutputs } from '../logging/logger.js';
import { describeError } from './run-command-line.js';

/**
 * Logs why the service cannot start. The command line also prints the reason to standard error, but that
 * output reaches neither syslog nor a collector of JSON lines.
 */
export function logFailedStart({ logger }: LogOutputs, error: unknown): void {
  logger.fatal({ reason: describeError(error) }, 'start failed');
}

/**
 * Loads the settings of the service. If they are invalid, logs the failed start with the log settings that
 * are valid.
 *
 * @throws InvalidSettings
 */
export async function loadOrLogFailure(source: SettingsSource): Promise<ReturnType<SettingsSource['load']>> {
  try {
    return source.load();
  } catch (error) {
    const { service_name = new Settings().service_name, log } = readValidSettings(source);
    const outputs = new LogOutputs({
      service_name,
      log_level: 'fatal',
      log: log?.syslog?.address ? log : undefined,
    });
    logFailedStart(outputs, error);
    await outputs.end();
    throw error;
  }
}

/** Returns the settings that are valid on their own, or none if the file cannot be read as YAML. */
function readValidSettings(source: SettingsSource): Partial<Settings> {
  try {
    return source.loadPartly();
  } catch {
    return {};
  }
}
