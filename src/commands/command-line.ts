import type { SettingsSource } from '../config/reader/settings-source.js';
import type { StopSignals } from './stop-signals.js';

/** The parameters that every command gets. */
export interface CommandContext {
  source: SettingsSource;
  signals: StopSignals;
}

/** The command line is wrong, or lacks a setting that the command needs. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}
