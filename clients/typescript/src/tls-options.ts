import { createPrivateKey, type X509Certificate } from 'node:crypto';
import type { AgentOptions } from 'node:https';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { parseCertificates, withoutComments } from './pem.js';

/** Trusted authorities and the client certificate, in PEM, as for node:tls. */
export type ClientTls = Pick<SecureContextOptions, 'ca' | 'cert' | 'key' | 'passphrase'>;

/** Returns `tls` with copies of the parts that `changes` defines. */
export function mergeTls(tls: ClientTls, changes: ClientTls): ClientTls {
  // An undefined part keeps its value. If it erased `ca`, the client would trust the default authorities.
  const given = Object.entries(changes).filter(([, part]) => part !== undefined && part !== null);
  return { ...tls, ...Object.fromEntries(given.map(([name, part]) => [name, copyOf(part)])) };
}

/** Copies a TLS option, so that a later comparison notices a list or buffer that was changed in place. */
function copyOf(part: unknown): unknown {
  if (Array.isArray(part)) return part.map(copyOf);
  if (part instanceof Uint8Array) return Buffer.from(part);
  return part && typeof part === 'object' && 'pem' in part ? { ...part, pem: copyOf(part.pem) } : part;
}

/**
 * Returns the TLS options of an agent, with the certificates parsed once. Otherwise, Node.js parses them for
 * each connection, which blocks the process for tens of milliseconds if `ca` is the system's bundle.
 *
 * Throws a TypeError also for contents that `createSecureContext` accepts although handshakes then fail: an
 * empty, cut-off or damaged file, or a key of another type than the certificate.
 */
export function parseTls(tls: ClientTls): AgentOptions {
  if (tls.ca === '' || (Array.isArray(tls.ca) && tls.ca.length === 0))
    throw new TypeError('The option tls.ca is empty. To trust the default authorities, omit it');
  certificatesOf(tls, 'ca');
  const chains = certificatesOf(tls, 'cert');
  try {
    assertPairs(chains, tls);
    const secureContext = createSecureContext({
      // Trusts an intermediate authority in `ca` without its root, as curl does.
      allowPartialTrustChain: tls.ca !== undefined,
      ...tls,
      ca: tls.ca && [tls.ca].flat().map((pem) => withoutComments(String(pem))),
      // In the original text, OpenSSL would skip an intermediate that is marked as TRUSTED CERTIFICATE.
      cert: chains.map((chain) => chain.join('')),
    });
    // The agent would copy the PEM texts into the name of its pool for each request.
    return { secureContext, ...tls, ca: undefined, cert: undefined, key: undefined };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const advice = 'ca, cert and key must be PEM texts, key must match cert, and passphrase must decrypt key';
    // The original message can contain the passphrase.
    throw new TypeError(`The option tls is invalid (${code}): ${advice}`);
  }
}

/** Returns the certificates of each text in a part. */
function certificatesOf(tls: ClientTls, part: 'ca' | 'cert'): X509Certificate[][] {
  return [tls[part] ?? []].flat().map((pem, index) => {
    try {
      return parseCertificates(String(pem));
    } catch (error) {
      const name = Array.isArray(tls[part]) ? `${part}[${index}]` : part;
      throw new TypeError(`The option tls is invalid: ${name} ${(error as Error).message}`);
    }
  });
}

function assertPairs(chains: X509Certificate[][], { key, passphrase }: ClientTls): void {
  const keys = [key ?? []]
    .flat()
    .map((each) => (typeof each === 'object' && 'pem' in each ? each : { pem: each }))
    .map((each) =>
      createPrivateKey({ key: each.pem, passphrase: each.passphrase ?? passphrase ?? undefined }),
    );
  const pairs = chains.filter(([leaf]) => keys.some((one) => leaf?.checkPrivateKey(one)));
  if (pairs.length < Math.max(chains.length, keys.length))
    throw Object.assign(new Error(), { code: 'ERR_OSSL_X509_KEY_VALUES_MISMATCH' });
}
