// Not a method of the cluster: Jest's global setup loads that class, and cannot import from src.
import { Settings } from '../../../src/config/settings.js';
import { alterTable, sessionSchemas } from '../../../src/modules/storage/cassandra/schema/session-schema.js';

/**
 * Returns the statement of `kask schema check` that limits how long a coordinator waits for a replica that
 * hangs.
 */
export function alterRetryOptions(keyspace: string, table = 'values'): string {
  const schema = sessionSchemas(new Settings(), { replicas: {}, release: '' })[0]!;
  const option = schema.options.find(({ name }) => name === 'speculative_retry')!;
  return alterTable({ ...schema, keyspace, table }, option);
}
