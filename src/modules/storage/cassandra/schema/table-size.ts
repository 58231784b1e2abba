import type { ClusterClient } from '../connection/cluster-client.js';
import { parseTable } from '../statements.js';

/** Each node refreshes its estimates every five minutes, from its files. Every role may read them. */
const ESTIMATES = `SELECT partitions_count, mean_partition_size FROM system.table_estimates
  WHERE keyspace_name = ? AND table_name = ? AND range_type = 'local_primary'`;

export interface TableSize {
  sessions: number;
  /** Uncompressed size of one copy of the table. */
  bytes: number;
}

/** Estimates the size of a table from all nodes of a datacenter. Returns undefined if one of them does not answer. */
export async function estimateSize(
  client: ClusterClient,
  name: string,
  datacenter: string | undefined,
): Promise<TableSize | undefined> {
  const { keyspace, table } = parseTable(name);
  const hosts = client.nodes();
  const local = hosts.filter((host) => host.datacenter === (datacenter ?? hosts[0]?.datacenter));
  if (!local.every((host) => client.isMember(host))) return undefined;
  try {
    const results = await Promise.all(
      local.map((host) => client.execute(ESTIMATES, [keyspace, table], { host })),
    );
    const size = { sessions: 0, bytes: 0 };
    for (const row of results.flatMap(({ rows }) => rows)) {
      const sessions = Number(row.partitions_count);
      size.sessions += sessions;
      size.bytes += sessions * Number(row.mean_partition_size);
    }
    return size;
  } catch {
    return undefined;
  }
}
