import type { X509Certificate } from 'node:crypto';
import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import { readText } from '../../config/files/files.js';
import type { Settings } from '../../config/settings.js';
import { certificatesIn, isBundle, type Validity, validityOf } from '../../config/tls/tls-files.js';
import { verifiesNodes } from '../../modules/storage/cassandra/connection/client-options.js';

const DAY_MS = 86_400_000;
const WARNING_MS = 9 * DAY_MS;

/** Checks dates and order. The check of the configuration covers unreadable files, and keys that do not match. */
export function checkCertificates({ tls, cassandra, storage }: Settings): CheckResult[] {
  const toNodes = storage === 'cassandra' ? cassandra.tls : undefined;
  const nodeAuthorities = verifiesNodes(cassandra) ? toNodes?.ca : undefined;
  return [
    ...checkChain('tls.cert', tls?.cert),
    ...checkAuthorities('tls.client_ca', tls?.client_ca),
    ...checkAuthorities('cassandra.tls.ca', nodeAuthorities),
    ...checkChain('cassandra.tls.cert', toNodes?.cert),
  ];
}

/** Warns when the alert KaskCertificateExpires fires: in the last quarter of the lifetime, and at most nine days ahead. */
export function checkExpiry(what: string, names: string, { from, to }: Validity): CheckResult {
  const leftMs = to - Date.now();
  const days = Math.floor(leftMs / DAY_MS);
  const date = new Date(to).toISOString().slice(0, 10);
  if (days < 0) return fail(what, `${names}, expired on ${date}`, 'renew it');
  const found = `${names}, until ${date} (${days} days)`;
  return leftMs < Math.min(WARNING_MS, (to - from) / 4) ? warn(what, found, 'renew it') : ok(what, found);
}

function checkChain(setting: string, file: string | undefined): CheckResult[] {
  const chain = read(file);
  const [leaf] = chain;
  if (!leaf) return [];
  const results = [checkExpiry(setting, leaf.subjectAltName ?? subjectOf(leaf), validityOf(leaf))];
  if (Date.parse(leaf.validFrom) > Date.now())
    results.push(
      fail(setting, `not valid before ${leaf.validFrom}`, 'wait, or correct the clock of this machine'),
    );
  // TLS sends the file as it is, and clients may rely on the order (RFC 8446 section 4.4.2).
  const stray = chain.slice(1).find((issuer, i) => !hasSigned(issuer, chain[i] as X509Certificate));
  if (stray) {
    const found = `${subjectOf(stray)} has not signed the certificate before it`;
    const fix = 'write the certificate first in the file, then each one that signed the one before';
    results.push(fail(setting, found, fix));
  }
  return results;
}

function checkAuthorities(setting: string, file: string | undefined): CheckResult[] {
  const authorities = read(file);
  if (isBundle(authorities)) return [ok(setting, `${authorities.length} authorities`)];
  return authorities.map((ca) => checkExpiry(setting, subjectOf(ca), validityOf(ca)));
}

function hasSigned(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

function read(file: string | undefined): X509Certificate[] {
  const text = file === undefined ? undefined : readText(file);
  return typeof text === 'string' ? certificatesIn(text) : [];
}

function subjectOf({ subject }: X509Certificate): string {
  return subject.replaceAll('\n', ', ');
}
