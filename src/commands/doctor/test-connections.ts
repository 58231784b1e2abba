import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls, TLSSocket } from 'node:tls';
import type { CassandraSettings } from '../../config/sections/cassandra-settings.js';
import type { Validity } from '../../config/tls/tls-files.js';
import { ConnectionError, nodeErrors } from '../../modules/storage/cassandra/cassandra-errors.js';
import {
  connectionOptions,
  cassandraTlsOptions,
} from '../../modules/storage/cassandra/connection/client-options.js';
import { probeContactPoint } from '../../modules/storage/cassandra/connection/contact-points.js';

/** The result of a test connection to a node. */
export interface NodeVisit {
  tcpMs: number;
  /** Only with TLS, like the next two properties. */
  tlsMs?: number;
  /** The subject alternative names of the certificate. */
  names?: string;
  validity?: Validity;
}

/** Connects to a node in the same way as the service. Rejects with the reason if that fails or takes longer than `timeoutMs`. */
export async function visitNode(
  settings: CassandraSettings,
  host: string,
  timeoutMs: number,
): Promise<NodeVisit> {
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const visit = await measureHandshakes(settings, host, signal);
    const aborted = once(signal, 'abort').then(() => signal.throwIfAborted());
    await Promise.race([probeContactPoint(host, connectionOptions(settings)), aborted]);
    return visit;
  } catch (error) {
    if (signal.aborted) throw new ConnectionError('no_answer', `no answer within ${timeoutMs} ms`);
    const [inner] = nodeErrors(error);
    throw inner instanceof Error ? inner : error;
  }
}

/** Opens a socket and sends nothing on it. The driver reports neither durations nor certificates. */
async function measureHandshakes(
  settings: CassandraSettings,
  host: string,
  signal: AbortSignal,
): Promise<NodeVisit> {
  const { port } = settings;
  const tls = settings.tls && { ...cassandraTlsOptions(settings) };
  const startedAt = performance.now();
  const socket = tls ? connectTls({ host, port, ...tls }) : connectTcp({ host, port });
  try {
    await once(socket, 'connect', { signal });
    const tcpMs = performance.now() - startedAt;
    if (!(socket instanceof TLSSocket)) return { tcpMs };
    await once(socket, 'secureConnect', { signal });
    const tlsMs = performance.now() - startedAt - tcpMs;
    const { subjectaltname: names, valid_from, valid_to } = socket.getPeerCertificate();
    return { tcpMs, tlsMs, names, validity: { from: Date.parse(valid_from), to: Date.parse(valid_to) } };
  } finally {
    socket.on('error', () => undefined).destroy();
  }
}

/** The certificate of a node, and whether it meets the settings, regardless of `enable_host_verification`. */
export interface NodeCertificate {
  /** The subject of the authority at the end of its chain. */
  authority: string;
  /** Its DNS names. */
  names: string[];
  /** The code of Node.js for the reason why `cassandra.tls.ca` does not confirm the certificate. */
  fault?: string;
  /** Whether it contains the address of the node or a name in the settings. */
  isNamed: boolean;
}

/** Connects to a node with TLS, and sends it nothing. Rejects if the node does not present a certificate in time. */
export async function readNodeCertificate(
  settings: CassandraSettings,
  host: string,
  timeoutMs: number,
): Promise<NodeCertificate> {
  const tls = cassandraTlsOptions(settings);
  const unverified = { rejectUnauthorized: false, checkServerIdentity: () => undefined };
  const socket = connectTls({ host, port: settings.port, ...tls, ...unverified });
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(timeoutMs) });
    // Only once: Node.js returns an incomplete certificate for every further call.
    const certificate = socket.getPeerX509Certificate() as X509Certificate;
    const identityError = tls?.checkServerIdentity(host, certificate.toLegacyObject());
    return {
      authority: authorityOf(certificate),
      names: [...(certificate.subjectAltName ?? '').matchAll(/DNS:([^\s,"]+)/g)].map(
        ([, name]) => name as string,
      ),
      // The types declare `authorizationError` as an Error, but it is a string, or null if the certificate is valid.
      fault: (socket.authorizationError as unknown as string | null) ?? undefined,
      isNamed: identityError === undefined,
    };
  } finally {
    socket.on('error', () => undefined).destroy();
  }
}

function authorityOf(certificate: X509Certificate): string {
  const { issuer, subject, issuerCertificate } = certificate;
  if (issuerCertificate && issuer !== subject) return authorityOf(issuerCertificate);
  return issuer.replaceAll('\n', ', ');
}
