import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { eventually } from '../../harness/poll.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { KaskProcess } from '../../harness/service/kask.js';

jest.setTimeout(180_000);

const PATHS = { echo: '/echoseen/v1/', other: '/sessions/v1/' };
const NAMESPACES = { echo: { base_uri: PATHS.echo, table: 'echo' } };
const KEYS = Array.from({ length: 200 }, (_, i) => `key${i}`);

async function run(settings: Record<string, unknown>, ...words: string[]) {
  const command = KaskProcess.spawn(settings, { args: ['namespace', ...words] });
  return { status: await command.exited, output: command.stdout + command.stderr };
}

async function send(url: string, method = 'GET'): Promise<number> {
  const response = await fetch(url, { method, body: method === 'PUT' ? 'a session' : undefined });
  await response.arrayBuffer();
  return response.status;
}

describe('kask namespace empty', () => {
  let keyspace: TestKeyspace;
  let settings: Record<string, unknown>;
  let kask: KaskProcess;
  beforeAll(async () => {
    keyspace = await uniqueKeyspace(['values', 'echo']);
    const { hosts, port, datacenter } = sharedCassandra();
    const cassandra = { hosts, port, local_dc: datacenter, keyspace: keyspace.name };
    settings = { cassandra, namespaces: NAMESPACES };
    kask = await KaskProcess.start(settings);
  });
  afterAll(async () => {
    await kask?.stop();
    await keyspace.drop();
  });

  const statusesOf = (name: keyof typeof PATHS, method?: string): Promise<number[]> =>
    Promise.all(KEYS.map((key) => send(kask.origin + PATHS[name] + key, method)));

  it('ends all sessions of a namespace while requests to it and to another one succeed', async () => {
    for (const name of ['echo', 'other'] as const)
      expect(new Set(await statusesOf(name, 'PUT'))).toEqual(new Set([201]));
    let isRunning = true;
    const load = Object.entries(PATHS).map(async ([name, path]) => {
      const statuses = new Set<number>();
      for (let i = 0; isRunning; i++) {
        const url = kask.origin + path;
        statuses.add(await send(`${url}new${i}`, 'PUT'));
        statuses.add(await send(url + KEYS[i % KEYS.length]!));
      }
      return [name, [...statuses].sort()];
    });
    const { status, output } = await run(settings, 'empty', 'echo', '--yes');
    isRunning = false;
    expect([status, output]).toEqual([0, expect.stringContaining(`${keyspace.name}.echo: has no sessions`)]);
    expect(Object.fromEntries(await Promise.all(load))).toEqual({ echo: [200, 201, 404], other: [200, 201] });
    expect(new Set(await statusesOf('echo'))).toEqual(new Set([404]));
    expect(new Set(await statusesOf('other'))).toEqual(new Set([200]));
  });

  it('opens closed keys', async () => {
    const url = `${kask.origin}${PATHS.echo}closed`;
    await fetch(url, { method: 'DELETE', headers: { 'kask-final': 'true' } });
    expect([await send(url, 'PUT'), await send(url)]).toEqual([201, 404]);
    await run(settings, 'empty', 'echo', '--yes');
    expect([await send(url, 'PUT'), await send(url)]).toEqual([201, 200]);
  });
});

describe('kask namespace in two datacenters', () => {
  let cluster: CassandraCluster;
  let settings: Record<string, unknown>;
  beforeAll(async () => {
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 1, codfw: 1 } });
    await cluster.createSessionTables('kask');
    settings = { cassandra: { hosts: cluster.contactPoints, local_dc: 'eqiad' } };
  });
  afterAll(() => cluster?.stop());

  it('names the node that is down, because Cassandra empties a table on all nodes', async () => {
    const node = cluster.nodes.at(-1)!;
    await cluster.terminate(node);
    const { status, output } = await run(settings, 'empty', 'other', '--yes');
    expect(status).toBe(69);
    expect(output).toContain('on 2 nodes of the cluster "kask-test" in codfw and eqiad');
    expect(output).toMatch(
      new RegExp(
        `^fail  kask.values: .* -> start ${node.address}:9042 in codfw, .* run the same command again$`,
        'm',
      ),
    );
    await cluster.restart(node);
    await eventually(async () =>
      expect(await run(settings, 'empty', 'other', '--yes')).toMatchObject({ status: 0 }),
    );
  });
});
