import { fail } from '../config/check-result.js';
import { resolveNamespaces } from '../config/namespaces/namespaces.js';
import { StorageError } from '../modules/storage/storage-error.js';
import { reportCassandraError } from './cassandra-error.js';
import { type CommandContext, UsageError } from './command-line.js';
import { emptyNamespaces } from './namespace/empty.js';
import { listNamespaces } from './namespace/list.js';
import { ExitCode, Terminal } from './terminal.js';

/** Shows the path, table and TTL of each namespace. */
export function list({ source }: CommandContext): number {
  listNamespaces(resolveNamespaces(source.load().settings), new Terminal());
  return ExitCode.ok;
}

/**
 * Ends all sessions of the named namespaces, and resolves with the exit code.
 *
 * @param isConfirmed whether `--yes` was given, so that the operator is not asked
 */
export async function empty(
  { source }: CommandContext,
  names: string[],
  isConfirmed: boolean,
): Promise<number> {
  const { settings } = source.load();
  const terminal = new Terminal();
  try {
    return await emptyNamespaces(names, { settings, terminal, isConfirmed });
  } catch (error) {
    if (error instanceof UsageError) throw error;
    if (!(error instanceof StorageError)) return reportCassandraError(error, settings.cassandra, terminal);
    terminal.report(fail('storage', error.reason, 'run this command while the service is stopped'));
    return ExitCode.unavailable;
  }
}
