// The following import needs it.
import './source-resolution.cjs';
import { provideCassandra } from '../cassandra/shared-cluster.js';

/** Runs once before the integration suites. */
export default async function globalSetup(): Promise<void> {
  await provideCassandra(process.env);
}
