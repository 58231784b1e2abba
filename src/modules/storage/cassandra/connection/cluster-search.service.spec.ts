import { types } from 'cassandra-driver';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import {
  addNode,
  addRemoteNode,
  lines,
  node,
  reconnect,
  reset,
  start,
  startWithRemote,
  useRealDriver,
  write,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { rows, TYPE } from '../../../../../test/harness/cassandra/results.js';
import { eventually } from '../../../../../test/harness/poll.js';

// These tests use the real driver. cluster-connection.service.spec.ts shows when a search starts and stops.
useRealDriver();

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

it('logs why the local nodes refuse connections while a remote datacenter serves', async () => {
  await addRemoteNode();
  await startWithRemote();
  node.on(OPCODE.startup, (message, from) =>
    from.replyError(message, types.responseErrorCodes.badCredentials, 'wrong password'),
  );
  reset(node);
  const line = { level: 'error', reason: expect.stringContaining('wrong password') as string };
  await eventually(() => expect(lines).toContainEqual(expect.objectContaining(line)), 20_000);
  await write();
});
