import type { Client, QueryOptions } from 'cassandra-driver';

// Every role may read this table.
const IDENTITY = "SELECT cluster_name, data_center, rpc_address FROM system.local WHERE key = 'local'";

/** A node's description of itself. */
export interface NodeIdentity {
  cluster: string;
  datacenter: string;
  announcedAddress: string;
}

export async function identify(client: Client, options: QueryOptions = {}): Promise<NodeIdentity> {
  const row = (await client.execute(IDENTITY, [], options)).first();
  const cluster: unknown = row?.get('cluster_name');
  if (typeof cluster !== 'string') throw new Error('system.local has no cluster name');
  return {
    cluster,
    datacenter: String(row.get('data_center')),
    announcedAddress: String(row.get('rpc_address')),
  };
}

/** Returns why a node must get no requests, or undefined if it is the expected one. */
export function refusalOf(node: NodeIdentity, expected: Partial<NodeIdentity>): string | undefined {
  const { cluster = node.cluster, datacenter = node.datacenter } = expected;
  if (node.cluster !== cluster) return `belongs to the cluster "${node.cluster}", not "${cluster}"`;
  if (node.datacenter !== datacenter) return `is in the datacenter ${node.datacenter}, not ${datacenter}`;
  return undefined;
}
