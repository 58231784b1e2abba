#!/usr/bin/env node
import 'reflect-metadata';
import { constants } from 'node:os';
import {
  type Action,
  type CommandContext,
  parseCommandLine,
  USAGE,
  UsageError,
} from './commands/command-line.js';
import { StopSignals } from './commands/stop-signals.js';
import { ExitCode } from './commands/terminal.js';
import { buildInfo } from './config/build-info.js';
import { InvalidSettings, SettingsSource } from './config/settings-source.js';

interface CommandModule {
  /** Resolves with the exit code. */
  run(context: CommandContext): Promise<number> | number;
}

/** Imports only the command that runs: most start faster without Nest and the driver of Cassandra. */
const COMMANDS: Record<Exclude<Action, 'help' | 'version'>, () => Promise<CommandModule>> = {
  serve: () => import('./commands/serve.js'),
  'check-config': () => import('./commands/check-config.js'),
  'hash-key': () => import('./commands/hash-key.js'),
  pool: () => import('./commands/pool.js'),
  depool: () => import('./commands/pool.js'),
  top: () => import('./commands/top.js'),
  doctor: () => import('./commands/doctor.js'),
  'schema print': () => import('./commands/schema.js'),
  'schema apply': () => import('./commands/schema.js'),
  'schema check': () => import('./commands/schema.js'),
  'namespace list': () => import('./commands/namespace.js'),
  'namespace empty': () => import('./commands/namespace.js'),
  import: () => import('./commands/import.js'),
};

// Connections and timers that are still open must not keep the process running.
process.exit(await main(process.argv.slice(2)).catch(reportError));

/** Runs the command that the arguments name. Resolves with the exit code. */
async function main(argv: string[]): Promise<number> {
  const signals = new StopSignals();
  const line = parseCommandLine(argv);
  const { action } = line;
  if (action === 'help') return print(USAGE);
  if (action === 'version') return print(`kask ${buildInfo.version} (${buildInfo.go_version})\n`);
  const command = await COMMANDS[action]();
  const context = { ...line, source: new SettingsSource(line.config, process.env), signals };
  if (action === 'serve') return command.run(context);
  // The first signal lets an import finish, and stops every other command at once.
  const stop = action === 'import' ? signals.second : signals.first;
  return Promise.race([
    printAll(() => command.run(context)),
    stop.then((signal) => 128 + constants.signals[signal]),
  ]);
}

/** Waits for the output of a command too: process.exit() discards what a slow pipe has not accepted yet. */
async function printAll(run: () => Promise<number> | number): Promise<number> {
  // The reader of a pipe may exit early, as `head` does.
  for (const output of [process.stdout, process.stderr]) output.on('error', () => undefined);
  const exitCode = await run();
  await new Promise((resolve) => process.stdout.write('', resolve));
  return exitCode;
}

function print(text: string): number {
  process.stdout.write(text);
  return ExitCode.ok;
}

function reportError(error: unknown): number {
  process.stderr.write(`kask: ${error instanceof Error ? error.message : String(error)}\n`);
  if (error instanceof UsageError) return ExitCode.usage;
  return error instanceof InvalidSettings ? ExitCode.configuration : ExitCode.internalError;
}
