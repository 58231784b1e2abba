import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import type { Settings } from '../../config/settings.js';
import { CassandraAdmin, type ClusterState } from '../../modules/storage/cassandra/cassandra-admin.js';
import type { KeyFindings } from '../../modules/storage/table.store.js';

const WHAT = 'encryption keys';

/**
 * Checks that the key files can read the sessions in Cassandra. Other checks report a table that is unusable.
 */
export async function checkCassandraKeys(
  settings: Settings,
  cluster: Promise<ClusterState>,
): Promise<CheckResult[]> {
  const tables = (await cluster).tables?.filter(({ isUsable }) => isUsable) ?? [];
  if (tables.length === 0) return [];
  return new CassandraAdmin(settings).connect('reading', async (connected) =>
    reportKeys(await Promise.all(tables.map(({ name }) => connected.inspectKeys(name)))),
  );
}

export function reportKeys(findings: readonly KeyFindings[]): CheckResult[] {
  const results = findings.flatMap(({ table, faults, isRowUnknown }) => {
    if (!faults) return warn(WHAT, `not checked: ${table} cannot be read`);
    if (faults.length > 0) return faults.map(({ found, fix }) => fail(WHAT, `${table} ${found}`, fix));
    const found = `the row secret is not checked, because ${table} has not recorded it yet`;
    return isRowUnknown ? warn(WHAT, found, 'keep the `row` line that the sessions were stored with') : [];
  });
  return results.length > 0 ? results : [ok(WHAT, 'no stored session needs a key that is missing')];
}
