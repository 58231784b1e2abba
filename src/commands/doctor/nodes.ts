import type { PeerCertificate } from 'node:tls';
import { errors } from 'cassandra-driver';
import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import type { CassandraSettings } from '../../config/sections/cassandra-settings.js';
import type { Settings } from '../../config/settings.js';
import {
  explain,
  innerErrors,
  messageOf,
  nodeErrors,
} from '../../modules/storage/cassandra/errors/node-errors.js';
import { connectionOptions } from '../../modules/storage/cassandra/connection/client-options.js';
import {
  resolveAddresses,
  parseIpAddress,
  identifyContactPoint,
} from '../../modules/storage/cassandra/connection/contact-points.js';
import { withTimeout } from '../../modules/storage/storage-timeout.js';
import { connectionFix } from '../../modules/storage/cassandra/errors/advice.js';
import { checkExpiry } from './certificates.js';
import type { ClusterState } from './cluster.js';

/** Time limit for connecting and logging in to one node. */
const LOGIN_TIMEOUT_MS = 5_000;
const NOT_A_NODE = 'correct cassandra.hosts; never start a removed node with its old data';

/** The result of connecting to one node. */
export interface Login {
  address: string;
  error?: unknown;
  /**
   * The certificate of the node. Node.js provides it only if an authority in `cassandra.tls.ca` has signed
   * it.
   */
  certificate?: PeerCertificate;
}

/** Logs in to the nodes in `cassandra.hosts` and to all other nodes of the cluster, as the service does. */
export async function checkNodes(
  { cassandra }: Settings,
  reading: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const cluster = await reading;
  const { addresses, unresolved } = await findNodes(cassandra, cluster);
  const logins = await Promise.all(addresses.map((address) => logIn(address, cassandra)));
  return [
    ...unresolved,
    ...logins.map((each) => checkLogin(each, cassandra, cluster)),
    ...logins.flatMap(checkCertificate),
    ...checkClusterError(cluster, logins, cassandra),
  ];
}

/** Reports why the cluster cannot be read. Omits the nodes whose failed login has a result of its own. */
function checkClusterError(
  { error }: ClusterState,
  logins: Login[],
  cassandra: CassandraSettings,
): CheckResult[] {
  if (error === undefined) return [];
  const failed = logins.filter((login) => login.error).map(({ address }) => address);
  if (failed.length === logins.length)
    return [warn('cluster', 'not checked: Kask cannot connect to any node')];
  const byNode = error instanceof errors.NoHostAvailableError ? Object.entries(innerErrors(error)) : [];
  const others = byNode.filter(([address]) => !failed.includes(parseIpAddress({ address })));
  const unreported = others.length > 0 ? new errors.NoHostAvailableError(Object.fromEntries(others)) : error;
  return [fail('cluster', explain(unreported), connectionFix(unreported, cassandra))];
}

/**
 * Returns the addresses of all nodes that the service would use, and a failure for each host without an
 * address.
 */
export async function findNodes(cassandra: CassandraSettings, { schema, ignored = [] }: ClusterState) {
  const unresolved: CheckResult[] = [];
  const resolve = (host: string) =>
    resolveAddresses(host).catch((error: unknown) => {
      unresolved.push(fail(`host ${host}`, messageOf(error), connectionFix(error, cassandra)));
      return [];
    });
  const contacts = await Promise.all(cassandra.hosts.map(resolve));
  const addresses = new Set([...contacts.flat(), ...(schema?.nodes.map(parseIpAddress) ?? [])]);
  for (const { address } of ignored) addresses.delete(address);
  return { addresses: [...addresses], unresolved };
}

/**
 * Connects to a node, and disconnects again. A failure to connect is returned in `error`, not thrown.
 * `mustVerify` overrides `enable_host_verification: false`.
 */
export async function logIn(
  address: string,
  cassandra: CassandraSettings,
  { mustVerify = false } = {},
): Promise<Login> {
  const login: Login = { address };
  const options = connectionOptions(cassandra);
  const tls = options.sslOptions;
  options.sslOptions = tls && {
    ...tls,
    rejectUnauthorized: mustVerify || tls.rejectUnauthorized,
    checkServerIdentity: (host, certificate) => {
      login.certificate = certificate;
      return tls.checkServerIdentity?.(host, certificate);
    },
  };
  try {
    await withTimeout(
      identifyContactPoint(address, options),
      LOGIN_TIMEOUT_MS,
      `no answer within ${LOGIN_TIMEOUT_MS / 1000} s`,
    );
  } catch (error) {
    login.error = nodeErrors(error)[0] ?? error;
  }
  return login;
}

function checkLogin(
  { address, error }: Login,
  cassandra: CassandraSettings,
  { schema }: ClusterState,
): CheckResult {
  const what = `node ${address}`;
  const node = schema?.nodes.find((each) => parseIpAddress(each) === address);
  const outcome = error ? messageOf(error) : 'accepts connections';
  if (schema && !node) {
    const found = `not a node of the cluster, ${outcome}`;
    return error ? warn(what, found, NOT_A_NODE) : ok(what, found);
  }
  if (!node) return error ? fail(what, outcome, connectionFix(error, cassandra)) : ok(what, outcome);
  const found = `${node.datacenter}, ${node.release ?? 'unknown release'}, ${outcome}`;
  // The service needs the nodes of other datacenters only for its fallback.
  const isRemote = cassandra.local_dc && node.datacenter !== cassandra.local_dc;
  if (error) return (isRemote ? warn : fail)(what, found, connectionFix(error, cassandra));
  if (node.isUp) return ok(what, found);
  return warn(what, `${found}, but other nodes report that it is down`, 'see nodetool status');
}

function checkCertificate({ address, certificate }: Login): CheckResult[] {
  if (!certificate) return [];
  const { subjectaltname = 'no name', valid_from, valid_to } = certificate;
  const validity = { from: Date.parse(valid_from), to: Date.parse(valid_to) };
  const result = checkExpiry(`certificate of ${address}`, subjectaltname, validity);
  return result.verdict === 'ok' ? [] : [result];
}
