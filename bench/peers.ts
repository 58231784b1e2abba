import { readFileSync } from 'node:fs';
import path from 'node:path';
import { CQL_PORT, type Datacenters } from '../test/harness/cassandra/addresses.js';
import { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { alterRetryOptions } from '../test/harness/cassandra/retry-options.js';
import type { KeyPair } from '../test/harness/http/certificates.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { nodeRelease } from '../test/harness/system/node-release.js';
import { REPOSITORY } from '../test/harness/repository.js';

export const DATACENTER = 'eqiad';
export const KEYSPACE = 'kask_bench';

/** The files of a server. With `clientCa`, it requires a client certificate from that authority. */
export type ServerTls = KeyPair & { clientCa?: string };

/** Starts a service that is measured. With a key pair, it speaks TLS. Only Kask uses `settings`. */
export type Peer = (tls?: ServerTls, settings?: object) => Promise<KaskProcess>;

/** The addresses of a cluster, or of a proxy in front of it. */
export interface Nodes {
  contactPoints: string[];
  port?: number;
}

interface Runtime {
  /** The path of the binary of Node.js. */
  node: string;
  version: string;
  /** The value of NODE_OPTIONS. */
  options: string;
  /** The options on the command line of Node.js. */
  flags: string[];
}

/** Returns the Node.js of the image of a checkout. Downloads it the first time. */
export async function imageRuntime(checkout = REPOSITORY): Promise<Runtime> {
  const dockerfile = readFileSync(path.join(checkout, 'Dockerfile'), 'utf8');
  const [, version] = /^FROM \S*node:([\d.]+)/m.exec(dockerfile) ?? [];
  if (!version) throw new Error('The Dockerfile names no release of Node.js');
  const [, options = ''] = /^[^#\n]*\bNODE_OPTIONS="(.*?)"/m.exec(dockerfile) ?? [];
  const flags = /env -S node (.*?)'/.exec(dockerfile)?.[1]?.split(' ') ?? [];
  return { node: await nodeRelease(version), version, options, flags };
}

/**
 * With optimized code and a periodic commit log, as in production. The small nodes of the tests would be a
 * bottleneck.
 */
export async function startCassandra(
  datacenters: Datacenters,
  { optimizes = true } = {},
): Promise<CassandraCluster> {
  const cluster = await CassandraCluster.start({
    datacenters,
    jvm: ['-Xms1g', '-Xmx1g', `-XX:TieredStopAtLevel=${optimizes ? 4 : 1}`],
    yaml: { commitlog_sync: 'periodic', commitlog_sync_period: '10s' },
  });
  await cluster.createSessionTables(KEYSPACE);
  // With the defaults, healthy nodes wait longer for a frozen replica each time, whichever service sends the
  // read.
  for (const table of ['values', 'kask_metadata']) await cluster.execute(alterRetryOptions(KEYSPACE, table));
  return cluster;
}

/** The Go reference, with its default settings and with one thread, as Kask has. */
export function goReferences(program: string, { contactPoints, port = CQL_PORT }: Nodes): Peer[] {
  const hosts = contactPoints.map((host) => `${host}:${port}`);
  const flags = [`-hosts=${hosts.join()}`, `-dc=${DATACENTER}`, `-keyspace=${KEYSPACE}`];
  // CqlProxy reads only version 4 of the protocol.
  if (port !== CQL_PORT) flags.push('-protocol=4');
  const environments: Record<string, string>[] = [{}, { GOMAXPROCS: '1' }];
  return environments.map((env) => (tls) => {
    const files = tls ? [`-cert=${tls.certificate}`, `-key=${tls.key}`] : [];
    if (tls?.clientCa) files.push(`-client-ca=${tls.clientCa}`);
    return KaskProcess.start({}, { program: () => [program, ...flags, ...files], env });
  });
}

/** @param checkout a folder with a build of Kask */
export function kaskOnCassandra(
  { node, options, flags }: Runtime,
  { contactPoints, port = CQL_PORT }: Nodes,
  checkout = REPOSITORY,
): Peer {
  const program = (file: string) => [
    node,
    ...flags,
    path.resolve(checkout, 'dist/main.js'),
    '--config',
    file,
  ];
  const cassandra = { hosts: contactPoints, port, keyspace: KEYSPACE, local_dc: DATACENTER };
  return (tls, settings) =>
    KaskProcess.start(
      { cassandra, ...settings, ...(tls && { tls: tlsSettings(tls) }) },
      { program, env: { NODE_OPTIONS: options } },
    );
}

function tlsSettings({ certificate, key, clientCa }: ServerTls): object {
  return { cert: certificate, key, ...(clientCa && { client_ca: clientCa, client_auth: 'required' }) };
}
