import { readFileSync } from 'node:fs';
import { Client, type ClientOptions, policies } from 'cassandra-driver';
import type { Certificates } from '../http/certificates.js';
import { CQL_PORT } from './addresses.js';

const { AllowListPolicy, RoundRobinPolicy } = policies.loadBalancing;

/**
 * Without a version, the driver begins with a newer one. A node can answer that twice, after which the driver
 * uses a stream id for two requests at the same time, and hangs.
 */
export const PROTOCOL = { maxVersion: 4 };

/** The default role of Cassandra. */
export const SUPERUSER = { username: 'cassandra', password: 'cassandra' };

/** The role of the service, with the permissions in docs/run/cassandra.md. */
export const SERVICE_ROLE = { username: 'kask', password: 'a password of the service' };

export interface Access {
  authentication: boolean;
  /** Defaults to SUPERUSER. */
  role?: typeof SUPERUSER;
  certificates?: Certificates;
}

/** Connects to one node and disconnects after use. */
export async function withClient<T>(
  address: string,
  access: Access,
  use: (client: Client) => Promise<T>,
  port = CQL_PORT,
): Promise<T> {
  const client = new Client(clientOptions(address, port, access));
  try {
    await client.connect();
    return await use(client);
  } finally {
    await client.shutdown();
  }
}

/** The timeouts are long because schema changes take seconds on a busy machine. */
function clientOptions(address: string, port: number, access: Access): ClientOptions {
  return {
    contactPoints: [`${address}:${port}`],
    policies: { loadBalancing: new AllowListPolicy(new RoundRobinPolicy(), [`${address}:${port}`]) },
    protocolOptions: PROTOCOL,
    socketOptions: { connectTimeout: 10_000, readTimeout: 30_000 },
    ...(access.authentication && { credentials: access.role ?? SUPERUSER }),
    ...(access.certificates && { sslOptions: tlsOptions(access.certificates) }),
  };
}

/** Does not verify host names: some suites give the nodes certificates with wrong names. */
function tlsOptions(certificates: Certificates): NonNullable<ClientOptions['sslOptions']> {
  return {
    ca: readFileSync(certificates.ca),
    cert: readFileSync(certificates.clientCertificate),
    key: readFileSync(certificates.clientKey),
    rejectUnauthorized: true,
    checkServerIdentity: () => undefined,
  };
}
