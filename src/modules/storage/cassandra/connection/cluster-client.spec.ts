import { once } from 'node:events';
import { createServer } from 'node:net';
import { types } from 'cassandra-driver';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import {
  type MisbehavingNode,
  NODE_CHANGES,
} from '../../../../../test/harness/cassandra/misbehaving-node.js';
import {
  addNode,
  addRemoteNode,
  app,
  cassandra,
  init,
  join,
  lines,
  node,
  read,
  reset,
  shutOut,
  slowLogin,
  start,
  untilFailure,
  useRealDriver,
  withoutChecks,
  write,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { ClusterClient } from './cluster-client.js';
import { ClusterConnectionService } from './cluster-connection.service.js';

useRealDriver();

it('serves without waiting for a node that hangs while it connects', async () => {
  const hanging = await addNode();
  join(node, hanging);
  hanging.on(OPCODE.startup, () => undefined);
  await start({ connect_timeout_ms: 10_000 });
  for (let i = 0; i < 3; i++) await write();
  // The driver has not given up its first attempt yet.
  expect(hanging.connections.map(({ isOpen }) => isOpen)).toEqual([true]);
});

it('does not keep a load balancer as a node, also if logins are slow', async () => {
  const second = await addNode();
  join(node, second);
  for (const each of [node, second]) slowLogin(each);
  const balancer = createServer((socket) => node.accept(socket))
    .listen(node.port, '127.0.0.50')
    .unref();
  await start({ hosts: ['127.0.0.50'] });
  balancer.close();
  expect(cassandra.connectedHosts().map(({ address }) => address)).not.toContain(`127.0.0.50:${node.port}`);
});

describe.each([true, false])('with remote_fallback: %s', (hasFallback) => {
  it.each(NODE_CHANGES)('uses the right nodes if the event %s arrives while it connects', async (change) => {
    const [local, remote] = [await addNode(), await addNode({ datacenter: 'codfw' })];
    join(node, local, remote);
    node.on(OPCODE.register, () => {
      for (const each of [local, remote]) node.announce(each, change);
      return true;
    });
    await start({ local_dc: 'eqiad', remote_fallback: hasFallback });
    const client = app.get(ClusterConnectionService).client!;
    await eventually(() => expect(client.members()).toHaveLength(hasFallback ? 3 : 2));
    expect(remote.connections).toHaveLength(hasFallback ? 1 : 0);
  });
});

it('asks a node for its identity again if the query has failed', async () => {
  const peer = await addNode();
  join(node, peer);
  peer.on(OPCODE.query, (message, connection) => {
    peer.behave(OPCODE.query);
    connection.replyError(message, types.responseErrorCodes.invalid);
  });
  await start();
  await eventually(() => expect(cassandra.connectedHosts()).toHaveLength(2));
});

it('forgets a node that has left the cluster', async () => {
  await start();
  const client = app.get(ClusterConnectionService).client!;
  const [host] = client.members();
  client.emit('hostRemove', host);
  expect(client.isMember(host!)).toBe(false);
});

describe('the first client', () => {
  it('stays in use if its contact point is a node', async () => {
    join(node, await addNode());
    const close = jest.spyOn(ClusterClient.prototype, 'close');
    await start();
    expect(close).not.toHaveBeenCalled();
  });

  it('stays in use if its contact point is a forwarded port of the only node', async () => {
    const forwarder = createServer((socket) => node.accept(socket));
    await once(forwarder.listen(node.port, '127.0.0.9').unref(), 'listening');
    await start({ hosts: ['127.0.0.9'] }).finally(() => forwarder.close());
    expect(cassandra.connectedHosts()).toHaveLength(1);
  });

  it('does not count a node of another cluster as undiscovered', async () => {
    await start();
    const client = app.get(ClusterConnectionService).client!;
    const contact = { address: '127.0.0.9', announcedAddress: '127.0.0.9', datacenter: 'eqiad' };
    const found = ['sessions', 'other'].map((cluster) => client.isUndiscoveredNode({ ...contact, cluster }));
    expect(found).toEqual([true, false]);
  });

  it('waits for a remote node if no local one is up', async () => {
    const open = ClusterClient.open.bind(ClusterClient);
    const members: number[] = [];
    jest.spyOn(ClusterClient, 'open').mockImplementation(async (...options) => {
      const client = await open(...options);
      members.push(client.members().length);
      return client;
    });
    await init({ local_dc: 'codfw' });
    await eventually(() => expect(members).not.toEqual([]));
    expect(members[0]).toBe(1);
  });
});

describe('a node of another cluster or datacenter', () => {
  const FOREIGN = 'belongs to the cluster "other", not "sessions"';
  const cluster_name = 'sessions';
  const refusals = () => lines.filter(({ msg }) => msg === 'Cassandra node refused');
  const refusalOf = ({ address }: MisbehavingNode, reason = FOREIGN) => [
    { level: 'error', node: address, reason },
  ];

  async function expectRefusal(foreign: MisbehavingNode, reason?: string): Promise<void> {
    await eventually(() => expect(refusals()).toMatchObject(refusalOf(foreign, reason)), 20_000);
    for (let i = 0; i < 4; i++) await write();
    expect(foreign.executions().filter(({ statement }) => statement === 'set')).toEqual([]);
    expect(cassandra.nodes().filter(({ isUp }) => isUp)).toHaveLength(1);
  }

  it.each([
    ['system.peers', false],
    ['system.peers, and first in hosts', true],
  ])('is refused at the start if it is in %s', async (_, isInHosts) => {
    const foreign = await addNode({ cluster: 'other' });
    node.peers = [foreign];
    await start({ hosts: isInHosts ? [foreign.address, node.address] : [node.address], cluster_name });
    await expectRefusal(foreign);
  });

  it.each([
    [{ cluster: 'other' }, FOREIGN],
    [{ datacenter: 'codfw' }, 'is in the datacenter codfw, not eqiad'],
  ])('is refused while it has the address of a known node: %j', async (change, reason) => {
    const peer = await addNode();
    join(node, peer);
    await start();
    reset(Object.assign(peer, change));
    await expectRefusal(peer, reason);
    reset(Object.assign(peer, { cluster: 'sessions', datacenter: 'eqiad' }));
    await eventually(() => expect(cassandra.connectedHosts()).toHaveLength(2), 20_000);
  });

  it('is refused at the start if it answers before all other hosts', async () => {
    const [second, foreign] = [await addNode(), await addNode({ cluster: 'other' })];
    join(node, second);
    for (const each of [node, second]) slowLogin(each);
    await start({ hosts: [foreign.address, node.address, second.address], cluster_name });
    expect([refusals(), foreign.executions()]).toMatchObject([refusalOf(foreign), []]);
  });

  it.each([{ cluster_name }, {}])(
    'is refused, and logged once, if no other node is left: %j',
    async (settings) => {
      await start(settings);
      node.cluster = 'other';
      reset(node);
      await untilFailure(FOREIGN);
      expect([refusals(), node.executions().length]).toMatchObject([refusalOf(node), 1]);
    },
  );

  it('is refused if it answers alone at the start, and the right cluster is used later', async () => {
    const foreign = await addNode({ cluster: 'other' });
    shutOut(node);
    await init({ hosts: [foreign.address, node.address], cluster_name });
    await untilFailure(FOREIGN);
    node.behave(OPCODE.startup);
    await eventually(read, 20_000);
    expect(foreign.executions()).toEqual([]);
  });
});

it.each([
  ['eqiad', false, 0],
  ['codfw', false, 2],
  ['codfw', true, 2],
])(
  'uses only local_dc behind an address that balances, starting in %s; fallback: %s',
  async (_, remote_fallback, first) => {
    const [local, remote] = [await addNode(), await addNode({ datacenter: 'codfw' })];
    const nodes = [node, local, remote];
    join(...nodes);
    let connections = 0;
    const balancer = createServer((socket) => (connections++ < 2 ? nodes[first]! : remote).accept(socket));
    await once(balancer.listen(node.port, '127.0.0.9'), 'listening');
    try {
      await start({ hosts: ['127.0.0.9'], local_dc: 'eqiad', remote_fallback });
      expect(
        cassandra
          .connectedHosts()
          .map(({ address }) => address)
          .sort(),
      ).toEqual([node, local].map(({ address, port }) => `${address}:${port}`));
      reset(node);
      await eventually(() => expect(node.openConnections).toBe(1));
      for (let i = 0; i < 10; i++) await read();
      await eventually(() => expect(remote.openConnections).toBe(Number(remote_fallback)), 20_000);
      expect([withoutChecks(remote), connections]).toEqual([[], 2]);
    } finally {
      balancer.close();
    }
  },
);

describe('a remote datacenter', () => {
  it('does not delay the start if it is silent', async () => {
    const remote = await addRemoteNode();
    remote.on(OPCODE.startup, () => undefined);
    await start({ connect_timeout_ms: 600_000 });
    await eventually(() => remote.lastConnection.socket.resetAndDestroy());
  });
});
