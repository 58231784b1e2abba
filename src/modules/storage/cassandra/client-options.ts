import { readFileSync } from 'node:fs';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import { auth, type ClientOptions, policies } from 'cassandra-driver';
import { buildInfo } from '../../../config/build-info.js';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import { readText } from '../../../config/files.js';
import { PROBE_KEY } from '../session-store.js';
import { toStorageError } from './cassandra-errors.js';
import type { CqlClientOptions } from './cql/client.js';
import './driver-streams.js';
import type { LocalDatacenterPolicy } from './local-datacenter.js';
import { STATEMENT_NAMES, type TableStatements } from './statements.js';

/** The driver's default would leave a node unused for up to 10 minutes after its return. */
const RECONNECT_MS = { min: 250, max: 2_000 };
const HEARTBEAT_MS = 5_000;
/** The driver would first try the versions of DataStax Enterprise. */
const PROTOCOL_VERSION = 4;

export function driverOptions(settings: CassandraSettings, policy: LocalDatacenterPolicy): ClientOptions {
  const { min, max } = RECONNECT_MS;
  return {
    ...connectionOptions(settings),
    contactPoints: policy.contactPoints,
    pooling: { heartBeatInterval: HEARTBEAT_MS },
    policies: {
      loadBalancing: new policies.loadBalancing.TokenAwarePolicy(policy),
      reconnection: new policies.reconnection.ExponentialReconnectionPolicy(min, max, false),
    },
    queryOptions: { prepare: true, isIdempotent: true, fetchSize: 0 },
  };
}

export function cqlClientOptions(
  settings: CassandraSettings,
  localDatacenter: string,
  tables: readonly TableStatements[],
): CqlClientOptions {
  return {
    ...nodeOptions(settings),
    statements: STATEMENT_NAMES.flatMap((name) => tables.map((table) => table[name])),
    localDatacenter,
    probe: { statement: tables[0]!.get, values: [PROBE_KEY] },
    convertError: toStorageError,
  };
}

/** Options for one connection of the CQL client. */
export function nodeOptions(settings: CassandraSettings) {
  return {
    tls: tlsOptions(settings),
    authentication: authProvider(settings),
    connectTimeoutMs: settings.connect_timeout_ms,
    heartbeatMs: HEARTBEAT_MS,
    name: 'kask',
    version: buildInfo.version,
  };
}

/** Options for every connection of the driver. */
export function connectionOptions(settings: CassandraSettings): ClientOptions {
  const { port, connect_timeout_ms: timeoutMs } = settings;
  return {
    protocolOptions: { port, maxVersion: PROTOCOL_VERSION },
    authProvider: authProvider(settings),
    sslOptions: tlsOptions(settings),
    socketOptions: { connectTimeout: timeoutMs, readTimeout: timeoutMs },
  };
}

function authProvider({ authentication }: CassandraSettings): auth.AuthProvider | undefined {
  return authentication && new auth.PlainTextAuthProvider(authentication.username, authentication.password);
}

/** Returns whether nodes without a valid certificate are refused. */
export function verifiesNodes({ tls }: CassandraSettings): boolean {
  return tls !== undefined && (tls.enable_host_verification ?? true);
}

function tlsOptions(settings: CassandraSettings) {
  const { tls, hosts } = settings;
  if (!tls) return undefined;
  const names = [...hosts, ...(tls.server_names ?? [])];
  const isVerified = verifiesNodes(settings);
  return {
    ca: isVerified ? readFileSync(tls.ca) : readIfPossible(tls.ca),
    ...(tls.cert && tls.key && { cert: readFileSync(tls.cert), key: readFileSync(tls.key) }),
    // The driver does not verify certificates by default.
    rejectUnauthorized: isVerified,
    checkServerIdentity: (address: string, certificate: PeerCertificate) =>
      checkNodeIdentity(address, names, certificate),
  };
}

/** Returns an empty list for an unusable file. Without a list, Node.js would load its own authorities. */
function readIfPossible(file: string): string[] {
  const text = readText(file);
  return typeof text === 'string' ? [text] : [];
}

/**
 * Returns an error unless the certificate names the address of the node, or one of `names`. Nodes announce addresses, but
 * their certificates usually contain names, so the configuration decides which names are acceptable (RFC 9525, section 6).
 */
export function checkNodeIdentity(
  address: string,
  names: readonly string[],
  { subjectaltname }: Pick<PeerCertificate, 'subjectaltname'>,
): Error | undefined {
  // Without the subject: Node.js would accept a common name, which is no identity (RFC 9525, section 6.3).
  const certificate = { subjectaltname, subject: {} } as PeerCertificate;
  for (const name of [address, ...names])
    if (!checkServerIdentity(coveredName(name, subjectaltname), certificate)) return undefined;
  return new Error(
    `the certificate of node ${address} is for ${subjectaltname ?? 'no name'}: ` +
      'neither its address nor a name in cassandra.hosts or cassandra.tls.server_names',
  );
}

/** `*.example.org` in the configuration accepts each name below it. Returns the one that the certificate has. */
function coveredName(name: string, subjectaltname = ''): string {
  if (!name.startsWith('*.')) return name;
  const suffix = name.slice(1).toLowerCase();
  const names = subjectaltname.split(', ').map((entry) => entry.replace(/^DNS:/, '').toLowerCase());
  return names.find((each) => each.endsWith(suffix) && !each.slice(0, -suffix.length).includes('.')) ?? name;
}
