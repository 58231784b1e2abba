import path from 'node:path';
import { createInterface } from 'node:readline';
import { type CheckResult, ok } from '../../config/check-result.js';
import { type NamespaceConfig, resolveNamespaces } from '../../config/namespaces/namespaces.js';
import type { Settings } from '../../config/settings.js';
import { withOperatorClient } from '../../modules/storage/cassandra/connection/operator-client.js';
import { EmbeddedTables } from '../../modules/storage/embedded/embedded-tables.js';
import { dataFileBytes, FIND_STORE } from '../../modules/storage/embedded/file-check.js';
import { unknownStore, UsageError } from '../command-line.js';
import { ignoredAddressWarning } from '../cassandra-error.js';
import { ExitCode, type Terminal } from '../terminal.js';
import { CassandraTables } from './cassandra-tables.js';
import { checkSharedTables, tablesToEmpty } from './tables-to-empty.js';

interface EmptyOptions {
  settings: Settings;
  terminal: Terminal;
  isConfirmed: boolean;
}

/** The operations that this command needs from a store. */
interface Tables {
  /**
   * Returns the location or size of a table, so that the operator can recognize the wrong store before
   * confirming.
   */
  describe(table: string): string;
  /** Deletes all sessions of a table. Returns a result with the reason if the table could not be emptied. */
  empty(table: string): Promise<CheckResult | void>;
}

/**
 * Ends all sessions of the named namespaces, unless that would end sessions of other namespaces too. Resolves
 * with the exit code.
 *
 * @throws UsageError if a name is unknown, none is given, a confirmation is needed without a terminal, or the
 * embedded store does not exist
 */
export async function emptyNamespaces(names: readonly string[], context: EmptyOptions): Promise<number> {
  const { settings, terminal, isConfirmed } = context;
  const namespaces = resolveNamespaces(settings);
  const chosen = names.map((name) => {
    const namespace = namespaces.find((each) => each.name === name);
    if (namespace) return namespace;
    throw new UsageError(`'${name}' is not one of the namespaces ${listed(namespaces)}`);
  });
  if (chosen.length === 0)
    throw new UsageError(`'namespace empty' needs the name of a namespace: ${listed(namespaces)}`);
  const others = namespaces.filter((each) => !chosen.includes(each));
  const conflicts = chosen.flatMap((each) => checkSharedTables(each, others) ?? []);
  for (const conflict of conflicts) terminal.report(conflict);
  if (conflicts.length > 0) return ExitCode.faults;
  if (!isConfirmed && !process.stdin.isTTY)
    throw new UsageError("'namespace empty' needs --yes, because its standard input is not a terminal");
  return withTables(context, async (tables) => {
    const emptied = tablesToEmpty(chosen);
    terminal.print(`This ends all sessions of ${listed(chosen)}:`);
    for (const table of emptied) terminal.print(`  ${table}: ${tables.describe(table)}`);
    if (!isConfirmed && !(await confirm())) return ExitCode.faults;
    for (const table of emptied) {
      terminal.showProgress(`emptying ${table} …`);
      const failure = await tables.empty(table);
      terminal.report(failure ?? ok(table, 'has no sessions any more'));
      if (failure) return ExitCode.unavailable;
    }
    return ExitCode.ok;
  });
}

function listed(namespaces: readonly NamespaceConfig[]): string {
  return new Intl.ListFormat('en').format(namespaces.map(({ name }) => name));
}

async function withTables(
  { settings, terminal }: EmptyOptions,
  use: (tables: Tables) => Promise<number>,
): Promise<number> {
  const { storage, cassandra } = settings;
  if (storage === 'cassandra')
    return withOperatorClient(cassandra, 'changing', (cluster) => {
      for (const each of cluster.ignored) terminal.report(ignoredAddressWarning(each));
      return use(new CassandraTables(cluster));
    });
  if (storage !== 'embedded') throw unknownStore('namespace empty', storage);
  const directory = path.resolve(settings.embedded.path);
  // Opening would create an empty store, and the sessions in the service's store would stay valid.
  if (dataFileBytes(directory) === 0)
    throw new UsageError(`there is no embedded store in ${directory}: ${FIND_STORE}`);
  const tables = new EmbeddedTables(directory);
  try {
    return await use(tables);
  } finally {
    await tables.close();
  }
}

/** Returns whether the operator answers with `y`. */
async function confirm(): Promise<boolean> {
  process.stdout.write('Continue? (y/N) ');
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const { value } = (await lines.next()) as { value?: string };
  return /^y(es)?$/i.test(value?.trim() ?? '');
}
