import { promises as dns } from 'node:dns';
import { Client, type ClientOptions } from 'cassandra-driver';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import {
  addNode,
  init,
  node,
  read,
  shutOut,
  start,
  useRealDriver,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { eventually } from '../../../../../test/harness/poll.js';

useRealDriver();

describe('a silent entry of hosts', () => {
  const connect_timeout_ms = 600_000;

  it('does not delay the connection to a node that starts later', async () => {
    const silent = await addNode();
    silent.on(OPCODE.startup, () => undefined);
    shutOut(node);
    await init({ hosts: [silent.address, node.address], connect_timeout_ms });
    node.behave(OPCODE.startup);
    await eventually(read, 20_000);
    expect(silent.connections.map(({ isOpen }) => isOpen)).toEqual([true]);
    // After an ordinary close, the timer of the driver would keep Jest running.
    silent.lastConnection.socket.resetAndDestroy();
  });

  it('does not delay the start if there are two of them, and one node answers', async () => {
    const silent = [await addNode(), await addNode()];
    for (const each of silent) each.on(OPCODE.startup, () => undefined);
    await start({ hosts: [...silent.map(({ address }) => address), node.address], connect_timeout_ms });
    for (const each of silent) each.lastConnection.socket.resetAndDestroy();
  });

  it('does not delay the connection if it is a name, and has one lookup at a time', async () => {
    const lookup = jest.spyOn(dns, 'lookup');
    const found = Promise.resolve([{ address: node.address, family: 4 }]);
    lookup.mockImplementation(
      (name) => (name === 'silent.invalid' ? new Promise(() => undefined) : found) as never,
    );
    shutOut(node);
    await init({ hosts: ['silent.invalid', node.address] });
    node.behave(OPCODE.startup);
    await eventually(read, 20_000);
    expect(lookup.mock.calls.filter(([name]) => name === 'silent.invalid')).toHaveLength(1);
  });
});

it('leaves no connection open to a node that refuses the first queries', async () => {
  const OVERLOADED = 0x1001;
  node.on(OPCODE.query, (message, connection) => connection.replyError(message, OVERLOADED));
  await init();
  await eventually(() => expect(node.connections.length).toBeGreaterThan(1));
  await eventually(() => expect(node.connections[0]?.isOpen).toBe(false), 5_000);
});

it('leaves the driver no contact points, from which it would connect again by itself', async () => {
  const connect = jest.spyOn(Client.prototype, 'connect');
  await start();
  const clients = connect.mock.contexts as { options: ClientOptions }[];
  expect(clients.flatMap(({ options }) => options.contactPoints)).toEqual([]);
});
