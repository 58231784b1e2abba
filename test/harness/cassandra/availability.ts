import { policies, types } from 'cassandra-driver';
import { explain } from '../../../src/modules/storage/cassandra/errors/node-errors.js';
import type { CassandraNode } from './node.js';
import { SERVICE_ROLE, withClient } from './node-client.js';
import { patiently } from '../poll.js';

/** A node considers a silent one alive for up to 30 s on an idle machine. */
const NOTICED_MS = 120_000;
/** The wordings of a node and of the driver. */
const UNAVAILABLE = /Cannot achieve consistency level|Not enough replicas available/;
const SELECT = 'SELECT value FROM sessions."values" WHERE key = ?';

/** Resolves once the node coordinates reads at this consistency level. */
export function untilServes(node: CassandraNode, consistency: types.consistencies): Promise<void> {
  return patiently(() => read(node, consistency), NOTICED_MS);
}

/**
 * Resolves once the node refuses reads at this consistency level because too few replicas are alive. With
 * authentication, it may already do so because it cannot read the role.
 */
export function untilRefuses(node: CassandraNode, consistency: types.consistencies): Promise<void> {
  return patiently(async () => {
    const answer = await read(node, consistency).then(() => 'it answers reads', explain);
    if (!UNAVAILABLE.test(answer)) throw new Error(`${node.name} does not refuse: ${answer}`);
  }, NOTICED_MS);
}

async function read(node: CassandraNode, consistency: types.consistencies): Promise<void> {
  // Retries of the driver would hide the reason.
  const retry = new policies.retry.FallthroughRetryPolicy();
  await withClient(node.address, { authentication: true, role: SERVICE_ROLE }, (client) =>
    client.execute(SELECT, ['any'], { prepare: true, consistency, retry }),
  );
}
