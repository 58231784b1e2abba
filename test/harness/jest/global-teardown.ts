import './source-resolution.cjs';
import { releaseCassandra } from '../cassandra/shared-cluster.js';

export default async function globalTeardown(): Promise<void> {
  await releaseCassandra(process.env);
}
