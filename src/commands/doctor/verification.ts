import { isCertificateName } from '../../config/addresses.js';
import { type CheckResult, warn } from '../../config/check-result.js';
import type { Settings } from '../../config/settings.js';
import { ConnectionError, messageOf } from '../../modules/storage/cassandra/errors/node-errors.js';
import { connectionFix } from '../../modules/storage/cassandra/errors/advice.js';
import type { ClusterState } from './cluster.js';
import { findNodes, logIn, type Login } from './nodes.js';

/**
 * If nodes are not verified, logs in to each of them with verification, and lists what has to change before
 * it can be enabled.
 */
export async function checkVerification(
  { cassandra }: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  if (cassandra.tls?.enable_host_verification !== false) return [];
  const { addresses } = await findNodes(cassandra, await cluster);
  const logInToAll = (mustVerify: boolean) =>
    Promise.all(addresses.map((each) => logIn(each, cassandra, { mustVerify })));
  const [logins, unverified] = await Promise.all([logInToAll(true), logInToAll(false)]);
  // `checkNodes` reports the nodes that also fail without verification.
  const changes = logins
    .filter((login, i) => login.error && !unverified[i]?.error && !missingName(login))
    .map(({ address, error }) =>
      warn(`verification of ${address}`, messageOf(error), connectionFix(error, cassandra)),
    );
  const missing = logins.flatMap((login) => missingName(login) ?? []);
  if (missing.length > 0) {
    const names = JSON.stringify([...new Set([...(cassandra.tls.server_names ?? []), ...missing])]);
    const found = `lacks the names of ${missing.length} of ${logins.length} nodes`;
    changes.push(warn('cassandra.tls.server_names', found, `set server_names: ${names}`));
  }
  // Without the schema, the nodes that are not in `cassandra.hosts` are unknown.
  const isReady = logins.every(({ error }) => !error) && (await cluster).schema !== undefined;
  const [found, fix] = isReady
    ? [`false, but all nodes (${logins.length}) would pass verification`, 'remove this line']
    : ['false', 'keep this line for now: correct the other findings, and run kask doctor again'];
  return [...changes, warn('cassandra.tls.enable_host_verification', found, fix)];
}

/** Returns the name to add to `cassandra.tls.server_names`, if the node was refused for its name. */
function missingName({ error, certificate }: Login): string | undefined {
  if (!(error instanceof ConnectionError && error.code === 'wrong_certificate_name')) return undefined;
  return certificate?.subjectaltname?.match(/(?<=DNS:)[^\s,"]+/g)?.find(isCertificateName);
}
