import { Client, types } from 'cassandra-driver';
import { PROTOCOL } from '../cassandra/node-client.js';
import { sharedCassandra, uniqueKeyspace } from '../cassandra/shared-cluster.js';
import { EmbeddedStore } from './embedded-store.js';

/** A storage for the service. */
export interface SessionBackend {
  /** Settings of the service. */
  settings: Record<string, unknown>;
  /** Reads a value directly from the database, if that is possible. */
  select?: (key: string) => Promise<Buffer | undefined>;
  close(): Promise<void>;
}

export function openBackend(store: 'embedded' | 'cassandra'): Promise<SessionBackend> {
  return store === 'embedded' ? Promise.resolve(new EmbeddedStore().open()) : openCassandra();
}

async function openCassandra(): Promise<SessionBackend> {
  const { hosts, port, datacenter } = sharedCassandra();
  const keyspace = await uniqueKeyspace();
  const client = new Client({
    contactPoints: hosts.map((host) => `${host}:${port}`),
    localDataCenter: datacenter,
    keyspace: keyspace.name,
    protocolOptions: PROTOCOL,
    queryOptions: { consistency: types.consistencies.quorum },
  });
  return {
    settings: {
      storage: 'cassandra',
      cassandra: { hosts, port, keyspace: keyspace.name, table: 'values', local_dc: datacenter },
    },
    select: async (key) => {
      const rows = await client.execute('SELECT value FROM "values" WHERE key = ?', [key], { prepare: true });
      return (rows.first()?.get('value') as Buffer | undefined) ?? undefined;
    },
    close: async () => {
      await client.shutdown();
      await keyspace.drop();
    },
  };
}
