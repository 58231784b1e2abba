import { Client } from 'cassandra-driver';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import { MisbehavingNode } from '../../../../../test/harness/cassandra/misbehaving-node.js';
import './driver-streams.js';

const OVERLOADED = 0x1001;

/** These tests fail if a new version of the driver changes what the patch relies on. */
describe('the driver', () => {
  let node: MisbehavingNode;
  let client: Client;
  const inFlight = (): number => client.getState().getInFlightQueries(client.hosts.values()[0]!);

  beforeEach(async () => {
    node = await MisbehavingNode.start();
    client = new Client({
      contactPoints: [`127.0.0.1:${node.port}`],
      localDataCenter: 'eqiad',
      protocolOptions: { maxVersion: 4 },
    });
    await client.connect();
  });
  afterEach(async () => {
    await client.shutdown();
    await node.stop();
  });

  it('sends nothing on stream 0, and does not count it as a request in flight', async () => {
    await Promise.all(Array.from({ length: 300 }, () => client.execute('SELECT')));
    expect(node.messages.map(({ stream }) => stream)).not.toContain(0);
    await client.execute('SELECT');
    await new Promise(setImmediate);
    expect(inFlight()).toBe(0);
  });

  it('takes no error on stream 0 for an answer, and does not use the stream afterwards', async () => {
    node.on(OPCODE.query, (message, from) => {
      for (let i = 0; i < 2; i++) from.replyError({ ...message, stream: 0 }, OVERLOADED);
      return true;
    });
    for (let i = 0; i < 3; i++) await client.execute('SELECT');
    expect(node.messages.map(({ stream }) => stream)).not.toContain(0);
  });
});
