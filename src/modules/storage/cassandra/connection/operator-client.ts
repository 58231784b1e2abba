import type { CassandraSettings } from '../../../../config/cassandra-settings.js';
import { connectionOptions } from './client-options.js';
import { ClusterClient } from './cluster-client.js';
import { addressOf, disagreementOf, findContactPoints } from './contact-points.js';

const SCHEMA_CHANGE_MS = 30_000;
/** How long a command waits for the other hosts after the first answer. A slow host may be the only one of the right cluster. */
const STRAGGLER_MS = { reading: 1_000, changing: 60_000 };

/** An address in `cassandra.hosts` or `system.peers` that gets no requests. */
export interface IgnoredAddress {
  address: string;
  /** Why the node at this address is refused. Undefined for a left-over row of `system.peers`. */
  mismatch?: string;
}

export interface OperatorCluster {
  /** Reaches every node of every datacenter. */
  client: ClusterClient;
  name: string;
  ignored: readonly IgnoredAddress[];
}

/** Connects, calls `use`, and disconnects. Rejects if `cassandra.hosts` leaves it open which cluster is meant. */
export async function withOperatorClient<T>(
  settings: CassandraSettings,
  purpose: keyof typeof STRAGGLER_MS,
  use: (cluster: OperatorCluster) => Promise<T>,
): Promise<T> {
  const connection = connectionOptions(settings);
  const ignored = new Map<string, IgnoredAddress>();
  const onMismatch = (address: string, mismatch?: string) => void ignored.set(address, { address, mismatch });
  const stragglerMs = STRAGGLER_MS[settings.cluster_name === undefined ? purpose : 'reading'];
  const { contacts, addresses } = await findContactPoints(settings, { connection, stragglerMs, onMismatch });
  const disagreement = disagreementOf(contacts);
  if (disagreement) throw new Error(disagreement);
  const contact = contacts[0]!;
  const driver = {
    ...connection,
    protocolOptions: {
      ...connection.protocolOptions,
      maxSchemaAgreementWaitSeconds: SCHEMA_CHANGE_MS / 1000,
    },
    queryOptions: { prepare: false, readTimeout: SCHEMA_CHANGE_MS, isIdempotent: true },
  };
  const client = await ClusterClient.open(
    { ...settings, cluster_name: contact.cluster, remote_fallback: true },
    { contact, addresses, driver, onMismatch, waitsForAll: true },
  );
  for (const host of client.hosts.values()) if (!host.datacenter) onMismatch(addressOf(host));
  try {
    return await use({ client, name: contact.cluster, ignored: [...ignored.values()] });
  } finally {
    await client.close();
  }
}
