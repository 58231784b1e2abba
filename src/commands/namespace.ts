import { namespacesOf } from '../config/namespaces.js';
import type { Settings } from '../config/settings.js';
import { StorageError } from '../modules/storage/storage-error.js';
import { reportCassandraError } from './cassandra-error.js';
import { type CommandContext, UsageError } from './command-line.js';
import { emptyNamespaces } from './namespace/empty.js';
import { listNamespaces } from './namespace/list.js';
import { ExitCode, fail, Terminal } from './terminal.js';

/** Shows the table, size and requests of each namespace. */
export function list({ source }: CommandContext): Promise<number> {
  const { settings } = source.load();
  return reportingErrors(settings, (terminal) => listNamespaces(namespacesOf(settings), settings, terminal));
}

/** Ends all sessions of the named namespaces. */
export function empty({ source }: CommandContext, names: string[], isConfirmed: boolean): Promise<number> {
  const { settings } = source.load();
  const namespaces = namespacesOf(settings);
  return reportingErrors(settings, (terminal) =>
    emptyNamespaces(names, { namespaces, settings, terminal, isConfirmed }),
  );
}

async function reportingErrors(
  settings: Settings,
  run: (terminal: Terminal) => Promise<number>,
): Promise<number> {
  const terminal = new Terminal();
  try {
    return await run(terminal);
  } catch (error) {
    if (error instanceof UsageError) throw error;
    if (!(error instanceof StorageError)) return reportCassandraError(error, settings.cassandra, terminal);
    terminal.report(fail('storage', error.reason, 'run this command while the service is stopped'));
    return ExitCode.unavailable;
  }
}
