import { setTimeout as sleep } from 'node:timers/promises';
import type { Host } from 'cassandra-driver';
import type { ClusterClient } from '../connection/cluster-client.js';

const SELECT_VERSION = "SELECT schema_version FROM system.local WHERE key = 'local'";
const TIMEOUT_MS = 30_000;
const POLL_MS = 200;
/** The time limit of one query. A node that misses it is asked again. */
const NODE_TIMEOUT_MS = 2_000;

/**
 * Waits until all members have the schema of the node `changed`. Resolves with those that still have another
 * one, or do not answer, after the timeout. Asks each member itself, because `system.peers` keeps an old
 * version for a node that is down or gone.
 */
export async function awaitSchemaAgreement(
  client: ClusterClient,
  changed: Host,
  timeoutMs = TIMEOUT_MS,
): Promise<Host[]> {
  const readVersion = (host: Host) =>
    client.execute(SELECT_VERSION, [], { host, readTimeout: NODE_TIMEOUT_MS }).then(
      (result) => String(result.first().schema_version),
      () => undefined,
    );
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const others = client.members().filter((host) => host !== changed);
    const [expected, ...versions] = await Promise.all([changed, ...others].map(readVersion));
    const behind = others.filter((_, i) => versions[i] === undefined || versions[i] !== expected);
    if (behind.length === 0 || performance.now() >= deadline) return behind;
    await sleep(POLL_MS);
  }
}
