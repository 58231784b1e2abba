import { type NamespaceConfig, namespaceFinder, namespacesOf } from '../config/namespaces.js';
import type { Settings } from '../config/settings.js';
import { StorageError } from '../modules/storage/storage-error.js';
import type { CommandContext } from './command-line.js';
import { type GivenImportOptions, type ImportOptions, importOptionsOf } from './import/import-options.js';
import { ImportProgress } from './import/import-progress.js';
import {
  describeCounts,
  hashOfOptions,
  type ImportState,
  ImportStateFile,
  missing,
  newState,
  shareDone,
} from './import/import-state.js';
import { openStorage } from './import/import-storage.js';
import { Redis, RedisError } from './import/redis.js';
import { SessionImport, type Store } from './import/session-import.js';
import type { StopSignals } from './stop-signals.js';
import { ExitCode, fail, ok, Terminal, warn } from './terminal.js';

const RUN_AGAIN = 'run the same command again';
const PERMISSIONS =
  'see KASK_IMPORT_PASSWORD in kask import --help; the user needs +auth +info +select +scan +getrange +pttl and ~*';

/** Copies the sessions of a Redis into the storage of the service. */
export async function run({ source, signals }: CommandContext, given: GivenImportOptions): Promise<number> {
  const options = importOptionsOf(given);
  const { settings } = source.load();
  const terminal = new Terminal();
  try {
    return await importSessions(options, settings, { terminal, signals });
  } catch (error) {
    return reportError(error, options.from, terminal);
  }
}

async function importSessions(
  options: ImportOptions,
  settings: Settings,
  { terminal, signals }: { terminal: Terminal; signals: StopSignals },
): Promise<number> {
  terminal.showProgress(`connecting to ${nameOf(options.from)} …`);
  const redis = await Redis.open(options.from, options.credentials);
  const file = new ImportStateFile(options.isDryRun ? undefined : options.state);
  const fresh = newState(await runIdOf(redis), hashOfOptions(options, settings));
  const state = resume(file.load(fresh.options), fresh, terminal);
  terminal.showProgress('opening the storage …');
  const storage = options.isDryRun ? undefined : await openStorage(settings);
  const store: Store = storage?.store ?? (() => Promise.resolve());
  const sessions = new SessionImport({ redis, store, options, limitsOf: namespacesByKey(settings) });
  void signals.first.then(() => sessions.stop());
  const progress = new ImportProgress(terminal, state);
  let isComplete = false;
  try {
    isComplete = await sessions.run(state, () => {
      file.saveSometimes(state);
      progress.showSometimes();
    });
  } finally {
    if (isComplete) file.remove();
    else file.save(state);
    for (const text of describeCounts(state.counts, options.isDryRun)) terminal.print(text);
    await storage?.close();
  }
  if (sessions.failure) terminal.report(fail('failed', sessions.failure, 'correct this, and import again'));
  return isComplete ? reportEnd(state, progress, terminal) : reportStop(progress, terminal);
}

/** Sessions are imported below the `base_uri` of the service. There, `other` has all keys that match no pattern. */
function namespacesByKey(settings: Settings): (key: string) => NamespaceConfig {
  const find = namespaceFinder(namespacesOf(settings));
  return (key) => find(settings.base_uri, key)!;
}

/** Redis changes its `run_id` at each start. */
async function runIdOf(redis: Redis): Promise<string> {
  const [, id] = /^run_id:(\w+)/m.exec(String(await redis.send('INFO', 'server'))) ?? [];
  if (id === undefined) throw new RedisError('INFO has no run_id');
  return id;
}

function resume(saved: ImportState | undefined, fresh: ImportState, terminal: Terminal): ImportState {
  if (saved?.redis === fresh.redis) {
    terminal.report(ok('state', `continues at ${Math.floor(shareDone(saved.cursor) * 100)} %`));
    return saved;
  }
  if (saved) terminal.report(warn('state', 'Redis was restarted, so the import starts from the beginning'));
  return fresh;
}

function reportStop(progress: ImportProgress, terminal: Terminal): number {
  terminal.report(warn('import', `stopped after ${progress.describeSpeed()}`, RUN_AGAIN));
  return ExitCode.interrupted;
}

function reportEnd({ counts }: ImportState, progress: ImportProgress, terminal: Terminal): number {
  const speed = progress.describeSpeed();
  if (counts.seen === 0) {
    const fix = "for sessions of phpredis in a Redis Cluster use --match 'PHPREDIS_CLUSTER_SESSION:*'";
    terminal.report(warn('import', 'no name in Redis matches --match', fix));
    return ExitCode.faults;
  }
  if (missing(counts) > 0) {
    const found = `${speed}; ${missing(counts).toLocaleString('en')} sessions were not imported`;
    terminal.report(warn('import', found, 'see docs/run/import.md'));
    return ExitCode.faults;
  }
  terminal.report(ok('import', speed));
  return ExitCode.ok;
}

function reportError(error: unknown, from: URL, terminal: Terminal): number {
  if (error instanceof StorageError) {
    terminal.report(fail('storage', error.reason, `run kask doctor, then ${RUN_AGAIN}`));
    return ExitCode.unavailable;
  }
  if (!(error instanceof RedisError)) throw error;
  const lacksPermission = ['NOAUTH', 'WRONGPASS', 'NOPERM'].includes(error.code ?? '');
  terminal.report(fail(`redis ${nameOf(from)}`, error.message, lacksPermission ? PERMISSIONS : RUN_AGAIN));
  return lacksPermission ? ExitCode.noPermission : ExitCode.unavailable;
}

function nameOf({ host, pathname }: URL): string {
  return host || pathname;
}
