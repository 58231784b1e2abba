import { type CheckResult, fail, warn } from '../config/check-result.js';
import type { Settings } from '../config/settings.js';
import { CassandraAdmin, type ClusterState } from '../modules/storage/cassandra/cassandra-admin.js';
import { withTimeout } from '../modules/storage/storage-timeout.js';
import { type CommandContext, unknownStore } from './command-line.js';
import { checkCertificates } from './doctor/certificates.js';
import { checkClock, checkCluster, checkCommitLog, summarizeSchema } from './doctor/cluster.js';
import { checkEmbeddedStore } from './doctor/embedded.js';
import { checkCassandraKeys, listKeyIds } from './doctor/keys.js';
import { checkNodes } from './doctor/nodes.js';
import { checkService, type ServiceState } from './doctor/service.js';
import { checkSessions } from './doctor/sessions.js';
import { checkVerification } from './doctor/verification.js';
import { ExitCode, Terminal } from './terminal.js';

/**
 * The time limit of each check. The checks run at the same time, so it is also the time limit of the whole
 * command.
 */
const TIMEOUT_MS = 25_000;

interface Check {
  name: string;
  /** The check runs only with this storage. If this is undefined, the check runs with every storage. */
  storage?: Settings['storage'];
  run: (
    settings: Settings,
    cluster: Promise<ClusterState>,
    service: Promise<ServiceState>,
  ) => Promise<CheckResult[]> | CheckResult[];
}

/** All checks, in the order in which their results are printed. */
const CHECKS: readonly Check[] = [
  { name: 'file', storage: 'embedded', run: (settings, _, service) => checkEmbeddedStore(settings, service) },
  { name: 'service', run: async (_settings, _cluster, service) => (await service).results },
  { name: 'certificates', run: checkCertificates },
  { name: 'key files', run: listKeyIds },
  { name: 'nodes', storage: 'cassandra', run: checkNodes },
  { name: 'verification', storage: 'cassandra', run: checkVerification },
  { name: 'cluster', storage: 'cassandra', run: checkCluster },
  { name: 'schema', storage: 'cassandra', run: summarizeSchema },
  { name: 'roles', storage: 'cassandra', run: async (_, cluster) => (await cluster).roleResults ?? [] },
  { name: 'sessions', storage: 'cassandra', run: checkSessions },
  { name: 'keys', storage: 'cassandra', run: checkCassandraKeys },
  { name: 'clock', storage: 'cassandra', run: checkClock },
  { name: 'commit log', storage: 'cassandra', run: checkCommitLog },
];

/**
 * Checks the running process, the certificates and the storage of a service with these settings. Invalid
 * settings throw.
 */
export async function run({ source }: CommandContext): Promise<number> {
  const { settings, warnings } = source.load();
  const terminal = new Terminal();
  for (const warning of warnings)
    terminal.report(warn('configuration', warning, 'see docs/run/configuration.md'));
  const checks = start(settings);
  for (const [i, { results }] of checks.entries()) {
    const names = checks.slice(i).map(({ name }) => name);
    terminal.showProgress(`checking ${names.join(', ')} …`);
    for (const result of await results) terminal.report(result);
  }
  const { counts } = terminal;
  terminal.print(`${counts.fail} failed, ${counts.warn} warnings, ${counts.ok} ok`);
  return counts.fail > 0 ? ExitCode.faults : ExitCode.ok;
}

function start(settings: Settings): { name: string; results: Promise<CheckResult[]> }[] {
  if (settings.storage !== 'cassandra' && settings.storage !== 'embedded')
    throw unknownStore('doctor', settings.storage);
  const admin = new CassandraAdmin(settings);
  const cluster = settings.storage === 'cassandra' ? admin.readState() : Promise.resolve({});
  const service = checkService(settings);
  const checks = CHECKS.filter(({ storage }) => storage === undefined || storage === settings.storage);
  const late = `no result within ${TIMEOUT_MS / 1000} s`;
  return checks.map(({ name, run }) => ({
    name,
    results: withTimeout(Promise.try(run, settings, cluster, service), TIMEOUT_MS, late).catch(
      (error: unknown) => [fail(name, admin.explain(error).reason)],
    ),
  }));
}
