import type { Host } from 'cassandra-driver';
import { fail, ok, warn } from '../config/check-result.js';
import type { Settings } from '../config/settings.js';
import {
  type OperatorCluster,
  withOperatorClient,
} from '../modules/storage/cassandra/connection/operator-client.js';
import {
  deriveClusterFacts,
  listLiveNodes,
  readLiveSchema,
} from '../modules/storage/cassandra/schema/live-schema.js';
import { awaitSchemaAgreement } from '../modules/storage/cassandra/schema/schema-agreement.js';
import { checkSchema } from '../modules/storage/cassandra/schema/schema-checks.js';
import {
  buildCreateStatements,
  describeSchemas,
  isSupported,
  OLDEST_RELEASE,
  type SessionSchema,
  sessionSchemas,
} from '../modules/storage/cassandra/schema/session-schema.js';
import { qualified, quoted } from '../modules/storage/cassandra/statements/statements.js';
import { ConnectionError } from '../modules/storage/cassandra/errors/node-errors.js';
import type { CommandContext } from './command-line.js';
import { ignoredAddressWarning, reportCassandraError } from './cassandra-error.js';
import { ExitCode, Terminal } from './terminal.js';

/** The number of replicas, by datacenter. */
export type Replicas = Record<string, number>;
type Action = 'print' | 'apply' | 'check';

/** Prints, creates or checks the keyspaces and tables of sessions. */
export async function run({ source }: CommandContext, action: Action, replicas?: Replicas): Promise<number> {
  const { settings } = source.load();
  const terminal = new Terminal();
  if (settings.storage !== 'cassandra') {
    terminal.report(fail('storage', `${settings.storage}, which has no schema`, 'set storage: cassandra'));
    return ExitCode.configuration;
  }
  if (action === 'print' && replicas)
    return print(sessionSchemas(settings, { replicas, release: OLDEST_RELEASE }));
  terminal.showProgress(`connecting to ${settings.cassandra.hosts.join(', ')} …`);
  try {
    return await withOperatorClient(
      settings.cassandra,
      action === 'apply' ? 'changing' : 'reading',
      (cluster) => new SchemaCommand(cluster, settings, terminal).run(action, replicas),
    );
  } catch (error) {
    return reportCassandraError(error, settings.cassandra, terminal);
  }
}

function print(schemas: readonly SessionSchema[]): number {
  process.stdout.write(describeSchemas(schemas));
  return ExitCode.ok;
}

class SchemaCommand {
  constructor(
    private readonly cluster: OperatorCluster,
    private readonly settings: Settings,
    private readonly terminal: Terminal,
  ) {}

  async run(action: Action, wanted: Replicas | undefined): Promise<number> {
    const { settings, terminal } = this;
    const { client, name, ignored } = this.cluster;
    const facts = deriveClusterFacts(listLiveNodes(client));
    const replicas = wanted ?? facts.replicas;
    const unknown = Object.keys(replicas).filter((datacenter) => !(datacenter in facts.replicas));
    if (unknown.length > 0) {
      const fix = `name datacenters of the cluster: ${Object.keys(facts.replicas).join(', ')}`;
      terminal.report(fail('--datacenter', `no node is in ${unknown.join(', ')}`, fix));
      return ExitCode.faults;
    }
    const schemas = sessionSchemas(settings, { ...facts, replicas });
    if (action === 'print') return print(schemas);
    terminal.report(ok('cluster', name));
    for (const each of ignored) terminal.report(ignoredAddressWarning(each));
    if (action === 'apply' && !isSupported(facts.release)) {
      const found = `a node runs Cassandra ${facts.release}, but schema apply needs ${OLDEST_RELEASE} or later`;
      const fix =
        'upgrade Cassandra, or create the tables yourself with the columns key text PRIMARY KEY, value blob';
      terminal.report(fail('release', found, fix));
      return ExitCode.faults;
    }
    if (action === 'apply') await this.createMissing(schemas.filter(({ isPrevious }) => !isPrevious));
    const live = await readLiveSchema(client, schemas);
    for (const result of checkSchema(live, schemas, settings.cassandra.local_dc)) terminal.report(result);
    return terminal.counts.fail > 0 ? ExitCode.faults : ExitCode.ok;
  }

  /**
   * Creates only missing keyspaces and tables, so that a role that may not create them can run `schema apply`
   * if all exist.
   */
  private async createMissing(schemas: readonly SessionSchema[]): Promise<void> {
    const label = (what: string, name: string) => (schemas.length > 1 ? `${what} ${name}` : what);
    for (const schema of schemas) {
      const { keyspace, table } = buildCreateStatements(schema);
      const live = await readLiveSchema(this.cluster.client, [schema]);
      if (!live.keyspaces.has(schema.keyspace))
        await this.create(label('keyspace', quoted(schema.keyspace)), keyspace);
      if (!live.tables.has(qualified(schema))) await this.create(label('table', qualified(schema)), table);
    }
  }

  private async create(what: string, statement: string): Promise<void> {
    const { terminal } = this;
    const { client } = this.cluster;
    // Commands that run at the same time have to use the same node, and a retry must not use another one: two
    // nodes that create the same table would give it two ids.
    const [host] = client
      .nodes()
      .filter((each) => client.isUp(each))
      .sort((a, b) => (a.address < b.address ? -1 : 1));
    if (!host || !client.isMember(host))
      throw new ConnectionError('no_answer', `${host?.address ?? 'every node'}: no answer`);
    terminal.showProgress(`creating the ${what} …`);
    const { info } = await client.execute(statement, [], { host, isIdempotent: false });
    const behind = await awaitSchemaAgreement(client, host);
    const unreached = client.nodes().filter((each) => !client.isMember(each));
    const fix = 'see nodetool describecluster';
    if (behind.length > 0) terminal.report(fail(what, `created, but not yet on ${listed(behind)}`, fix));
    else if (unreached.length === 0) terminal.report(ok(what, 'created'));
    // A node gets the schema from the others when it starts.
    else terminal.report(warn(what, `created, but not checked on ${listed(unreached)}: no connection`, fix));
    // Guardrails warn in this way, also of an option that they have discarded.
    for (const warning of info.warnings ?? []) terminal.report(warn(what, warning));
  }
}

function listed(hosts: readonly Host[]): string {
  return hosts.map(({ address }) => address).join(', ');
}
