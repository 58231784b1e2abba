import { fail, ok, warn } from '../config/check-result.js';
import {
  CassandraAdmin,
  type ConnectedCluster,
  type Replicas,
} from '../modules/storage/cassandra/cassandra-admin.js';
import { ignoredAddressWarning, reportCassandraFailure } from './cassandra-error.js';
import type { CommandContext } from './command-line.js';
import { ExitCode, Terminal } from './terminal.js';

type Action = 'print' | 'apply' | 'check';

/** Prints, creates or checks the keyspaces and tables of sessions. */
export async function run({ source }: CommandContext, action: Action, replicas?: Replicas): Promise<number> {
  const { settings } = source.load();
  const terminal = new Terminal();
  if (settings.storage !== 'cassandra') {
    terminal.report(fail('storage', `${settings.storage}, which has no schema`, 'set storage: cassandra'));
    return ExitCode.configuration;
  }
  const admin = new CassandraAdmin(settings);
  if (action === 'print' && replicas) return print(admin.schemaCql(replicas));
  terminal.showProgress(`connecting to ${settings.cassandra.hosts.join(', ')} …`);
  return admin
    .connect(action === 'apply' ? 'changing' : 'reading', (cluster) =>
      runOn(cluster, { action, replicas }, terminal),
    )
    .catch((error: unknown) => reportCassandraFailure(admin.explain(error), terminal));
}

function print(cql: string): number {
  process.stdout.write(cql);
  return ExitCode.ok;
}

async function runOn(
  cluster: ConnectedCluster,
  { action, replicas = cluster.facts.replicas }: { action: Action; replicas?: Replicas },
  terminal: Terminal,
): Promise<number> {
  const { facts, neededRelease } = cluster;
  const unknown = Object.keys(replicas).filter((datacenter) => !(datacenter in facts.replicas));
  if (unknown.length > 0) {
    const fix = `name datacenters of the cluster: ${Object.keys(facts.replicas).join(', ')}`;
    terminal.report(fail('--datacenter', `no node is in ${unknown.join(', ')}`, fix));
    return ExitCode.faults;
  }
  if (action === 'print') return print(cluster.schemaCql(replicas));
  terminal.report(ok('cluster', cluster.name));
  for (const each of cluster.ignored) terminal.report(ignoredAddressWarning(each));
  if (action === 'apply' && neededRelease) {
    const found = `a node runs Cassandra ${facts.release}, but schema apply needs ${neededRelease} or later`;
    const fix =
      'upgrade Cassandra, or create the tables yourself with the columns key text PRIMARY KEY, value blob';
    terminal.report(fail('release', found, fix));
    return ExitCode.faults;
  }
  if (action === 'apply') await createMissing(cluster, replicas, terminal);
  for (const result of await cluster.checkSchema(replicas)) terminal.report(result);
  return terminal.counts.fail > 0 ? ExitCode.faults : ExitCode.ok;
}

/**
 * Creates only missing keyspaces and tables, so that a role that may not create them can run `schema apply`
 * if all exist.
 */
async function createMissing(
  cluster: ConnectedCluster,
  replicas: Replicas,
  terminal: Terminal,
): Promise<void> {
  const fix = 'see nodetool describecluster';
  for await (const { what, cql } of cluster.findMissing(replicas)) {
    terminal.showProgress(`creating the ${what} …`);
    const { behind, unreached, warnings } = await cluster.changeSchema(cql);
    if (behind.length > 0) terminal.report(fail(what, `created, but not yet on ${behind.join(', ')}`, fix));
    else if (unreached.length === 0) terminal.report(ok(what, 'created'));
    // A node gets the schema from the others when it starts.
    else
      terminal.report(warn(what, `created, but not checked on ${unreached.join(', ')}: no connection`, fix));
    for (const warning of warnings) terminal.report(warn(what, warning));
  }
}
