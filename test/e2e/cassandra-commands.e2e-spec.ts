import { MisbehavingNode } from '../harness/cassandra/misbehaving-node.js';
import { KaskProcess } from '../harness/kask.js';

let node: MisbehavingNode;
let foreign: MisbehavingNode;

beforeAll(async () => {
  node = await MisbehavingNode.start({ address: '127.0.0.3' });
  foreign = await MisbehavingNode.start({ address: '127.0.0.2', port: node.port, cluster: 'other' });
  node.peers = [foreign, { address: '127.0.0.1' }];
});
afterAll(() => Promise.all([node.stop(), foreign.stop()]));

// The simulated node has no schema, so a command that works reports a missing keyspace.
it.each([
  ['schema check', 'keyspace "kask": missing'],
  ['schema apply', 'keyspace "kask": missing'],
  ['doctor', 'keyspace "kask": missing'],
  ['namespace empty echo --yes', 'kask.echo: has no sessions any more'],
])(
  '%s names and ignores a left-over row of system.peers, and a node of another cluster',
  async (command, result) => {
    const cassandra = { hosts: [node.address], port: node.port, local_dc: 'eqiad' };
    const namespaces = { echo: { base_uri: '/echo', table: 'echo' } };
    const kask = KaskProcess.spawn({ cassandra, namespaces }, { args: command.split(' ') });
    await kask.exited;
    expect(kask.stdout).toContain(result);
    expect(kask.stdout).toContain('warn  system.peers: the row for 127.0.0.1 has no datacenter');
    expect(kask.stdout).toContain(
      'warn  node 127.0.0.2: refused: belongs to the cluster "other", not "sessions"',
    );
    expect(kask.stdout + kask.stderr).not.toMatch(/\bnull\b/);
    const received = foreign.messages.map(({ body }) => String(body));
    expect(received.filter((text) => /CREATE|TRUNCATE|system_schema/.test(text))).toEqual([]);
  },
);
