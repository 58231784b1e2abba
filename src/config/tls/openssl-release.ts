import { type CheckResult, warn } from '../check-result.js';
import type { TlsSettings } from '../settings.js';

/**
 * Earlier releases copy the issuer of a client's certificate for each of its CRL distribution points, before
 * they verify it. A few kB then take hundreds of MiB, so no limit on the size of a handshake helps.
 */
const FIRST_SAFE_RELEASE = '3.5.9';

/** Warns if the server asks for certificates with an OpenSSL that a crafted one can exhaust (ADR 0037). */
export function checkOpenssl(
  tls: TlsSettings | undefined,
  release = process.versions.openssl,
): CheckResult[] {
  if ((tls?.client_auth ?? 'none') === 'none') return [];
  if (release.localeCompare(FIRST_SAFE_RELEASE, 'en', { numeric: true }) >= 0) return [];
  const found = `with OpenSSL ${release}, any host that can connect can exhaust the memory with a crafted certificate`;
  return [warn('runtime', found, `update to a Node.js with OpenSSL ${FIRST_SAFE_RELEASE} or later`)];
}
