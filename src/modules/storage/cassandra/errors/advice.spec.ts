import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import { MisbehavingNode } from '../../../../../test/harness/cassandra/misbehaving-node.js';
import { string } from '../../../../../test/harness/cassandra/results.js';
import { CassandraSettings } from '../../../../config/sections/cassandra-settings.js';
import { connectionOptions } from '../connection/client-options.js';
import { identifyContactPoint } from '../connection/contact-points.js';
import { connectionFix } from './advice.js';

// The advice depends on the wording of the driver, so these tests use real connections.

let node: MisbehavingNode;
beforeEach(async () => (node = await MisbehavingNode.start()));
afterEach(() => node.stop());

async function adviceWith(changes: Partial<CassandraSettings> = {}): Promise<string | undefined> {
  const settings = Object.assign(new CassandraSettings(), { port: node.port }, changes);
  const error = await identifyContactPoint(node.address, connectionOptions(settings)).catch(
    (e: unknown) => e,
  );
  return connectionFix(error, settings);
}

describe('the advice fits the error of a real connection', () => {
  it('to a node that closes the connection', async () => {
    node.on(OPCODE.query, (_, { socket }) => void socket.end());
    expect(await adviceWith()).toContain('set cassandra.tls if');
  });

  it('to a node that requires a login', async () => {
    node.on(OPCODE.startup, (message, from) => from.reply(message, OPCODE.authenticate, string('Password')));
    expect(await adviceWith()).toBe('set cassandra.authentication');
  });

  it('to a node that does not answer', async () => {
    node.on(OPCODE.startup, () => undefined);
    expect(await adviceWith({ connect_timeout_ms: 50 })).toContain('check the address');
  });
});

it.each(['Server timeout during read query at consistency ONE', 'unknown to Kask'])(
  'has no fix for: %s',
  (message) => {
    expect(connectionFix(new Error(message), {})).toBeUndefined();
  },
);
