import { type CheckResult, ok, warn } from '../../config/check-result.js';
import { RENEWALS_STAY_MS } from '../../config/sections/namespace-settings.js';
import { longestTtl, resolveNamespaces } from '../../config/namespaces/namespaces.js';
import type { Settings } from '../../config/settings.js';
import type { ClusterState } from '../../modules/storage/cassandra/cassandra-admin.js';
import { MAX_SLACK_MS } from '../../modules/storage/table.store.js';

/**
 * Reports when each `previous` can be removed: when all sessions that were written or renewed there have
 * expired, and the key record says so too.
 */
export async function checkPrevious(
  settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const { tables } = await cluster;
  const { namespaces = {} } = settings;
  const neededUntil = new Map<string, number>();
  for (const { name, previous } of resolveNamespaces(settings)) {
    if (!previous) continue;
    const path = namespaces[name]?.previous ? `namespaces.${name}.previous` : 'previous';
    const table = tables?.find((each) => each.name === previous.table);
    const ttlSeconds = longestTtl(settings, previous.table, table?.graceSeconds) || Infinity;
    const lastExpiryMs = Date.parse(previous.until) + RENEWALS_STAY_MS + ttlSeconds * 1000 + MAX_SLACK_MS;
    neededUntil.set(path, Math.max(lastExpiryMs, neededUntil.get(path) ?? 0));
  }
  return [...neededUntil].map(([path, timeMs]) => result(path, timeMs));
}

function result(path: string, neededUntilMs: number): CheckResult {
  if (neededUntilMs === Infinity) return ok(path, 'needed while there are sessions without expiry');
  const time = new Date(neededUntilMs).toISOString();
  if (neededUntilMs > Date.now()) return ok(path, `needed until ${time}`);
  return warn(path, `not needed since ${time}`, `remove ${path}`);
}
