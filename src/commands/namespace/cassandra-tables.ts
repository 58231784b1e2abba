import { errors, types } from 'cassandra-driver';
import { type CheckResult, fail } from '../../config/check-result.js';
import { explain } from '../../modules/storage/cassandra/errors/node-errors.js';
import type { OperatorCluster } from '../../modules/storage/cassandra/connection/operator-client.js';
import { listLiveNodes } from '../../modules/storage/cassandra/schema/live-schema.js';
import { parseTable, qualified } from '../../modules/storage/cassandra/statements/statements.js';

/**
 * How long the command waits for a TRUNCATE. It is longer than Cassandra's own `truncate_request_timeout`,
 * which is a minute by default.
 */
const TRUNCATE_TIMEOUT_MS = 600_000;
const TRUNCATE_ERROR: number = types.responseErrorCodes.truncateError;

/** Empties tables of a Cassandra cluster, for `kask namespace empty`. */
export class CassandraTables {
  constructor(private readonly cluster: OperatorCluster) {}

  describe(): string {
    const { client, name } = this.cluster;
    const nodes = listLiveNodes(client);
    const datacenters = [...new Set(nodes.map(({ datacenter }) => datacenter))].sort();
    return `on ${nodes.length} nodes of the cluster "${name}" in ${new Intl.ListFormat('en').format(datacenters)}`;
  }

  /**
   * Truncates a table, given as `keyspace.table`. Returns a failure if Cassandra cannot truncate it, as
   * happens while a node is down, because that node would keep its sessions. Throws other errors.
   */
  async empty(table: string): Promise<CheckResult | void> {
    const options = { readTimeout: TRUNCATE_TIMEOUT_MS, isIdempotent: false };
    try {
      await this.cluster.client.execute(`TRUNCATE ${qualified(parseTable(table))}`, [], options);
    } catch (error) {
      if (!(error instanceof errors.ResponseError && error.code === TRUNCATE_ERROR)) throw error;
      const down = listLiveNodes(this.cluster.client).filter(({ isUp }) => !isUp);
      const names = down.map(({ address, datacenter }) => `${address} in ${datacenter}`).join(', ');
      const fix = names && `start ${names}, or remove it from the cluster; then `;
      return fail(table, `may still have sessions: ${explain(error)}`, `${fix}run the same command again`);
    }
  }
}
