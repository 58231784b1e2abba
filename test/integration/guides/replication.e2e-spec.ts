import { execFileSync } from 'node:child_process';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { blocksOf } from '../../harness/guides/manual-blocks.js';

const BOOT_MS = 300_000;
const STRATEGY = 'org.apache.cassandra.locator.NetworkTopologyStrategy';

describe("the manual's changes of the replication, beside a datacenter without replicas", () => {
  let cluster: CassandraCluster;
  beforeAll(async () => {
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 1, codfw: 1, analytics: 1 } });
    await cluster.execute(
      `CREATE KEYSPACE sessions WITH replication = {'class': '${STRATEGY}', 'eqiad': 5, 'codfw': 2}`,
    );
  }, BOOT_MS);
  afterAll(() => cluster.stop());

  /** Executes the statement for the sessions below a heading, and returns their replication. */
  async function alter(section: string, variable: string): Promise<unknown> {
    const blocks = blocksOf('backup-and-restore.md').filter(({ heading }) => heading === section);
    const lines = blocks.flatMap(({ script }) => script.split('\n'));
    const statement = lines.find((line) => line.startsWith('ALTER KEYSPACE sessions'));
    const script = `${variable}; cat <<EOF\n${statement}\nEOF`;
    await cluster.execute(execFileSync('bash', ['-c', script], { encoding: 'utf8' }));
    const { rows } = await cluster.execute(
      "SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 'sessions'",
    );
    return rows[0]?.replication;
  }

  it('remove only the replicas of the lost datacenter', async () => {
    expect(await alter('The datacenter does not come back', 'lost=codfw')).toEqual({
      class: STRATEGY,
      eqiad: '5',
    });
  });

  it('add replicas only to the new datacenter', async () => {
    expect(await alter('Add a datacenter', 'new=codfw')).toEqual({ class: STRATEGY, eqiad: '5', codfw: '3' });
  });
});
