import { type CheckResult, warn } from '../../config/check-result.js';
import { isCertificateName } from '../../config/addresses.js';
import type { Settings } from '../../config/settings.js';
import { verifiesNodes } from '../../modules/storage/cassandra/connection/client-options.js';
import type { Cluster } from './cluster.js';
import { MAX_CONNECT_MS, nodeAddresses } from './nodes.js';
import { type NodeCertificate, readNodeCertificate } from './test-connections.js';

/** Codes of Node.js for a certificate whose authority is not in `cassandra.tls.ca`. */
const UNKNOWN_AUTHORITY = /ISSUER|SELF_SIGNED|VERIFY_LEAF/;

/**
 * Lists the changes that are needed for the certificates of all nodes to pass verification. If verification is disabled, the last
 * result says how to enable it. That order is safe, because the other changes have no effect until it is enabled.
 */
export async function checkVerification(
  { cassandra }: Settings,
  cluster: Promise<Cluster>,
): Promise<CheckResult[]> {
  if (!cassandra.tls) return [];
  const addresses = await nodeAddresses(cassandra, await cluster);
  const answers = await Promise.all(
    addresses.map((address) =>
      readNodeCertificate(cassandra, address, MAX_CONNECT_MS).catch(() => undefined),
    ),
  );
  const certificates = answers.filter((answer) => answer !== undefined);
  const changes = [
    ...checkAuthorities(certificates),
    ...checkNames(certificates, cassandra.tls.server_names),
    ...checkValidity(certificates),
  ];
  if (verifiesNodes(cassandra)) return changes;
  const { length } = certificates;
  const isReady = changes.length === 0 && length > 0 && length === addresses.length;
  const [found, fix] = isReady
    ? [`false, but all nodes (${length}) would pass verification`, 'remove this line']
    : ['false', 'correct the other findings about nodes, run kask doctor again, then remove this line'];
  return [...changes, warn('cassandra.tls.enable_host_verification', found, fix)];
}

function checkAuthorities(certificates: readonly NodeCertificate[]): CheckResult[] {
  const foreign = certificates.filter(({ fault = '' }) => UNKNOWN_AUTHORITY.test(fault));
  if (foreign.length === 0) return [];
  const authorities = [...new Set(foreign.map(({ authority }) => authority))].join(' and ');
  const found = `lacks ${authorities}, which signed the certificates of ${foreign.length} of ${certificates.length} nodes`;
  const fix = `add the certificate of ${authorities} to this file; get it from the administrator of this authority`;
  return [warn('cassandra.tls.ca', found, fix)];
}

function checkNames(
  certificates: readonly NodeCertificate[],
  configured: readonly string[] = [],
): CheckResult[] {
  const missing = certificates.filter(({ isNamed }) => !isNamed).flatMap((each) => nameOf(each) ?? []);
  if (missing.length === 0) return [];
  const names = JSON.stringify([...new Set([...configured, ...missing])]);
  const found = `lacks the names of ${missing.length} of ${certificates.length} nodes`;
  return [warn('cassandra.tls.server_names', found, `set server_names: ${names}`)];
}

function checkValidity(certificates: readonly NodeCertificate[]): CheckResult[] {
  const reasons = certificates.flatMap((certificate) => {
    const { fault, isNamed } = certificate;
    if (fault !== undefined && !UNKNOWN_AUTHORITY.test(fault)) return fault;
    return isNamed || nameOf(certificate) ? [] : 'no host name';
  });
  if (reasons.length === 0) return [];
  const found = `${reasons.length} cannot be verified: ${[...new Set(reasons)].join(', ')}`;
  return [warn('certificates of nodes', found, 'renew them, with the host name of each node')];
}

/** Returns a name that `cassandra.tls.server_names` accepts. */
function nameOf({ names }: NodeCertificate): string | undefined {
  return names.find(isCertificateName);
}
