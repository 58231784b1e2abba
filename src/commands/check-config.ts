import { describeSettings } from '../config/reader/settings-source.js';
import type { CommandContext } from './command-line.js';
import { ExitCode } from './terminal.js';

/** Prints the settings as YAML, with warnings as comments. Invalid settings throw. */
export function run({ source }: CommandContext): number {
  const { settings, warnings } = source.load();
  for (const warning of warnings) process.stdout.write(`# warning: ${warning}\n`);
  process.stdout.write(`${describeSettings(settings).trimEnd()}\n`);
  return ExitCode.ok;
}
