import { once } from 'node:events';
import { types } from 'cassandra-driver';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import type { MisbehavingNode } from '../../../../../test/harness/cassandra/misbehaving-node.js';
import {
  addNode,
  addRemoteNode,
  app,
  cassandra,
  init,
  join,
  lines,
  logged,
  newContext,
  node,
  read,
  reconnect,
  reset,
  resolveNamesTo,
  row,
  shutOut,
  start,
  startWithRemote,
  untilFailure,
  useRealDriver,
  VALUE,
  write,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { rows, TYPE, VOID } from '../../../../../test/harness/cassandra/results.js';
import { controlTimers } from '../../../../../test/harness/jest/timers.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { DeletesService } from '../deletes/deletes.service.js';
import { PendingDeleteList } from '../deletes/pending-delete-list.js';
import { statementsFor } from '../statements/statements.js';
import { ClusterClient } from './cluster-client.js';
import { ClusterConnectionService, KEYSPACES_MS } from './cluster-connection.service.js';

// These tests use the real driver. Those that need an exact order of events are in
// cluster-connection.service.spec.ts.
useRealDriver();

it('prepares the statements before the first request, and keeps one connection', async () => {
  await start();
  const prepares = (): number => node.messages.filter(({ opcode }) => opcode === OPCODE.prepare).length;
  const distinct = new Set(Object.values(statementsFor('kask.values')).map(({ cql }) => cql)).size;
  expect([prepares(), node.executions().length]).toEqual([distinct, 1]);
  await write();
  expect(await read()).toEqual({ value: VALUE, ttlSeconds: 0 });
  expect(prepares()).toBe(distinct);
  await eventually(() => expect(node.connections.map(({ isOpen }) => isOpen)).toEqual([false, true]));
});

it('sends pending deletes at shutdown, before it closes the connections', async () => {
  await start();
  node.on(OPCODE.execute, (request, from) => from.replyError(request, types.responseErrorCodes.overloaded));
  const pending = app.get(PendingDeleteList);
  await expect(app.get(DeletesService).deleteRow({ row, timestamp: 1 }, newContext())).rejects.toMatchObject({
    kind: 'unavailable',
  });
  node.behave(OPCODE.execute);
  await app.close();
  expect([logged('a last time').length, pending.size]).toEqual([1, 0]);
});

describe('after the loss of all connections', () => {
  it('keeps the client of the driver', async () => {
    await start();
    const [host] = cassandra.connectedHosts();
    await reconnect();
    expect(cassandra.connectedHosts()[0]).toBe(host);
  });

  it.each<[string, (peer: MisbehavingNode) => void]>([
    ['a reset', reset],
    [
      'a mixed-up answer',
      (peer) =>
        peer.on(OPCODE.execute, (message, from) => {
          peer.behave(OPCODE.execute);
          from.reply(message, OPCODE.result, VOID);
        }),
    ],
  ])('finds a node that is not in hosts: %s', async (_, disturb) => {
    const peer = await addNode();
    join(node, peer);
    await start();
    shutOut(node);
    await eventually(() => expect(cassandra.nodes().filter(({ isUp }) => isUp)).toHaveLength(1));
    disturb(peer);
    await read().catch(() => undefined);
    await eventually(read, 20_000);
    expect(peer.connections.length).toBeGreaterThan(1);
  });

  it('finds a node at a new address, and gives up the old one', async () => {
    const moved = await addNode();
    resolveNamesTo(node);
    const shutdown = jest.spyOn(ClusterClient.prototype, 'close');
    await start({ hosts: ['cassandra.invalid'] });
    resolveNamesTo(moved);
    shutOut(node);
    await eventually(read, 20_000);
    expect([moved.executions().length, shutdown.mock.calls.length]).toEqual([1, 1]);
  });

  it('stays in its datacenter, also without local_dc', async () => {
    const remote = await addNode({ datacenter: 'codfw' });
    join(node, remote);
    resolveNamesTo(node);
    await start({ hosts: ['cassandra.invalid'], remote_fallback: false });
    resolveNamesTo(remote);
    shutOut(node);
    await untilFailure('no node in eqiad is up');
  });
});

it.each([
  [undefined, 1],
  ['eqiad', 0],
])(
  'logs the connection once, also if one of two nodes reconnects; local_dc: %s',
  async (local_dc, warnings) => {
    join(node, await addNode());
    await start({ local_dc });
    await eventually(() => expect(cassandra.connectedHosts()).toHaveLength(2));
    reset(node);
    await once(app.get(ClusterConnectionService).client!, 'memberUp');
    expect(logged('connected to Cassandra')).toHaveLength(1);
    expect(logged('local_dc is not set')).toHaveLength(warnings);
  },
);

it('closes a client that connects after the shutdown', async () => {
  let resume: (() => void) | undefined;
  node.on(OPCODE.prepare, (message, from) => {
    node.behave(OPCODE.prepare);
    resume = () => node.answer(message, from);
  });
  await init();
  await eventually(() => expect(resume).toBeDefined());
  await app.get(ClusterConnectionService).onApplicationShutdown();
  resume!();
  await eventually(() => expect(node.openConnections).toBe(0), 10_000);
});

describe('without cluster_name', () => {
  it('uses a cluster that has another datacenter than the previous one, unless local_dc is set', async () => {
    await start();
    node.datacenter = 'codfw';
    await reconnect();
  });

  it('logs that hosts disagree, and passes over a cluster without the table', async () => {
    const foreign = await addNode({ cluster: 'other' });
    foreign.on(OPCODE.query, (message, from) => {
      if (!String(message.body).includes('system_schema.columns')) return true;
      return from.reply(message, OPCODE.result, rows({ column_name: TYPE.text }, []));
    });
    await start({ hosts: [foreign.address, node.address] });
    expect(foreign.executions()).toEqual([]);
    expect(lines.filter(({ level }) => level === 'error').map(({ msg }) => msg)).toEqual([
      'cassandra.hosts has nodes of several clusters: "other" at 127.0.0.2, "sessions" at 127.0.0.1; set cassandra.cluster_name',
    ]);
  });
});

describe('a remote datacenter', () => {
  beforeEach(addRemoteNode);

  it.each([
    [true, ['codfw']],
    [false, []],
  ])('with remote_fallback: %s, the candidates are %j', async (remote_fallback, expected) => {
    await start({ remote_fallback });
    expect(app.get(ClusterConnectionService).remoteDatacenters()).toEqual(expected);
  });

  describe('whose replication changes', () => {
    // The timeouts of the driver stay real, so that its connections stay open.
    controlTimers(['setTimeout', 'clearTimeout']);

    it('is a candidate, and its nodes count, only while it has replicas', async () => {
      const expectCandidates = (names: string[]) =>
        eventually(() => {
          expect(app.get(ClusterConnectionService).remoteDatacenters()).toEqual(names);
          expect(cassandra.nodes().map(({ datacenter }) => datacenter)).toEqual(['eqiad', ...names]);
        }, 20_000);
      const localOnly = { class: 'org.apache.cassandra.locator.NetworkTopologyStrategy', eqiad: '3' };
      node.replication = localOnly;
      await startWithRemote();
      await expectCandidates([]);
      for (const [replication, names] of [
        [{ ...localOnly, codfw: '3' }, ['codfw']],
        [{ ...localOnly, codfw: '0' }, []],
        [{ class: 'org.apache.cassandra.locator.SimpleStrategy' }, ['codfw']],
      ] as const) {
        node.replication = replication;
        jest.advanceTimersByTime(KEYSPACES_MS);
        await expectCandidates([...names]);
      }
    });
  });

  it('does not hide why the local nodes refuse connections', async () => {
    await startWithRemote();
    node.on(OPCODE.startup, (message, from) =>
      from.replyError(message, types.responseErrorCodes.badCredentials, 'wrong password'),
    );
    reset(node);
    const line = { level: 'error', reason: expect.stringContaining('wrong password') as string };
    await eventually(() => expect(lines).toContainEqual(expect.objectContaining(line)), 20_000);
    await write();
  });
});
