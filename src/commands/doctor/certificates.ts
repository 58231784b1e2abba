import type { X509Certificate } from 'node:crypto';
import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import type { Settings, TlsSettings } from '../../config/settings.js';
import {
  certificateName,
  hasPurpose,
  relevantCertificates,
  isBundle,
  type Purpose,
  type Validity,
  parseValidity,
} from '../../config/tls/certificates.js';
import { requirePem } from '../../config/tls/pem.js';
import { ServerChain } from '../../config/tls/server-chain.js';

const DAY_MS = 86_400_000;
/**
 * The earliest warning before a certificate expires. The alert KaskCertificateExpires has the same threshold.
 */
const WARNING_MS = 9 * DAY_MS;

/**
 * Checks the dates and purposes of the configured certificates, and the chain of the server. Loading the
 * settings has already refused unreadable files, and keys that do not match.
 */
export function checkCertificates({ tls, cassandra, storage }: Settings): CheckResult[] {
  const toNodes = storage === 'cassandra' ? cassandra.tls : undefined;
  const nodeAuthorities = toNodes?.enable_host_verification === false ? undefined : toNodes?.ca;
  return [
    ...checkFile('tls.cert', tls?.cert, 'serverAuth'),
    ...(tls ? checkChain(tls) : []),
    ...checkFile('tls.client_ca', tls?.client_ca),
    ...checkFile('cassandra.tls.ca', nodeAuthorities),
    ...checkFile('cassandra.tls.cert', toNodes?.cert, 'clientAuth'),
  ];
}

/**
 * Fails a certificate that is not valid now. Warns if less than nine days and less than a quarter of its
 * lifetime are left, as the alert KaskCertificateExpires does.
 *
 * @param names the names in the certificate, for the output
 */
export function checkExpiry(what: string, names: string, { from, to }: Validity): CheckResult {
  if (from > Date.now()) {
    const found = `${names}, not valid before ${new Date(from).toISOString()}`;
    return fail(what, found, 'wait, or correct the clock of this machine');
  }
  const leftMs = to - Date.now();
  const days = Math.floor(leftMs / DAY_MS);
  const date = new Date(to).toISOString().slice(0, 10);
  if (days < 0) return fail(what, `${names}, expired on ${date}`, 'renew it');
  const found = `${names}, until ${date} (${days} days)`;
  return leftMs < Math.min(WARNING_MS, (to - from) / 4) ? warn(what, found, 'renew it') : ok(what, found);
}

/** @param purpose of the first certificate, if Kask shows that certificate to its peers */
function checkFile(setting: string, file: string | undefined, purpose?: Purpose): CheckResult[] {
  const certificates = file ? relevantCertificates(requirePem(file)) : [];
  const [own] = certificates;
  if (own && purpose && !hasPurpose(own, purpose)) {
    const fix = `get a certificate whose extended key usage has ${purpose}`;
    return [fail(setting, `${namesOf(own)}, wrong purpose`, fix)];
  }
  if (isBundle(certificates)) return [ok(setting, `${certificates.length} authorities`)];
  return certificates.map((each) => checkExpiry(setting, namesOf(each), parseValidity(each)));
}

/** Fails only for a wrong first issuer. Any other missing one may be a root, or trusted by the clients. */
function checkChain({ cert, client_ca }: TlsSettings): CheckResult[] {
  const chain = new ServerChain(requirePem(cert), client_ca && requirePem(client_ca));
  const fault = chain.findMissingIssuer();
  if (!fault) return [];
  return [(chain.hasWrongIssuer ? fail : warn)('tls.cert', fault.found, `use ${fault.expected}`)];
}

function namesOf(certificate: X509Certificate): string {
  return certificate.subjectAltName ?? certificateName(certificate);
}
