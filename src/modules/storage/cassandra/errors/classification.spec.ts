import { inspect } from 'node:util';
import { Client, errors, policies, types } from 'cassandra-driver';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import { MisbehavingNode } from '../../../../../test/harness/cassandra/misbehaving-node.js';
import { int, short, string } from '../../../../../test/harness/cassandra/results.js';
import { StorageError } from '../../storage-error.js';
import { toStorageError } from './classification.js';
import { identifyContactPoint } from '../connection/contact-points.js';

const code = types.responseErrorCodes;
const KEY = 'enwiki:MWSession:secret';
const TABLE = 'Cassandra does not accept the statement';
const TOO_LARGE = 'Cassandra does not take a value of this size';
const TTL = 'Cassandra does not accept a TTL of this length (default_ttl, or Kask-TTL)';
const LOST = 'a connection to Cassandra was lost';
const UNREACHABLE = 'no Cassandra node can be reached';
const LATE = 'Cassandra did not answer in time';

const response = (number: number, message = `something about ${KEY}`): Error =>
  new errors.ResponseError(number, message);
const fromNodes = (innerErrors: object): Error => new errors.NoHostAvailableError(innerErrors);
const late = new errors.OperationTimedOutError('The host did not reply', '10.0.0.1');
const refused = Object.assign(new Error('connect ECONNREFUSED 10.0.0.1:9042'), { syscall: 'connect' });

describe('an error of the cluster has a reason', () => {
  it.each<[string, Error, string]>([
    ['serverError', response(code.serverError), 'a Cassandra node failed'],
    ['badCredentials', response(code.badCredentials), 'Cassandra refuses the user name or password'],
    [
      'unavailableException',
      response(code.unavailableException),
      'too few replicas are alive for the consistency level',
    ],
    ['overloaded', response(code.overloaded), 'a Cassandra node is overloaded'],
    ['isBootstrapping', response(code.isBootstrapping), 'a Cassandra node is still starting'],
    ['readFailure', response(code.readFailure), 'a replica failed while reading'],
    ['writeFailure', response(code.writeFailure), 'a replica failed while writing; it may have been applied'],
    ['unauthorized', response(code.unauthorized), 'Cassandra does not permit this user to use the table'],
    [
      'unreadable permissions',
      response(code.unauthorized, 'Unable to perform authorization of permissions'),
      'a Cassandra node cannot read roles and permissions',
    ],
    ['invalid', response(code.invalid), TABLE],
    [
      'a forbidden consistency level',
      response(
        code.invalid,
        'Guardrail read_consistency_levels violated: Provided values [LOCAL_QUORUM] are not allowed',
      ),
      'Cassandra does not allow the consistency level LOCAL_QUORUM',
    ],
    [
      'a forbidden serial consistency level',
      response(
        code.invalid,
        'Guardrail write_consistency_levels violated: Provided values [SERIAL] are not allowed for write consistency levels (disallowed values are: [ONE, SERIAL])',
      ),
      'Cassandra does not allow the consistency level SERIAL',
    ],
    [
      'a TTL past 2038',
      response(
        code.invalid,
        'Request with ttl of 630720000 seconds exceeds maximum supported expiration date',
      ),
      TTL,
    ],
    [
      'a busy connection',
      new errors.BusyConnectionError('a', 2048, 1),
      'every connection to Cassandra is busy',
    ],
    [
      'a refused login',
      new errors.AuthenticationError('Provided username and/or password are incorrect'),
      'Cassandra refuses the user name or password',
    ],
    ['a lost socket', Object.assign(new Error('Socket was closed'), { isSocketError: true }), LOST],
    ['a refused connection', refused, LOST],
    ['an empty pool', new Error('No connection available'), LOST],
    ['no node', fromNodes({}), UNREACHABLE],
    ['nodes that were not asked', fromNodes({ a: 'Host considered as DOWN', b: null }), UNREACHABLE],
    [
      'an answer beside a timeout',
      fromNodes({ a: late, b: response(code.overloaded) }),
      'a Cassandra node is overloaded',
    ],
    ['a dropped table', fromNodes({ a: response(code.unprepared) }), TABLE],
  ])('%s', (_, error, reason) => {
    expect(toStorageError(error)).toMatchObject({ kind: 'unavailable', reason });
  });

  it.each<[string, Error, string]>([
    [
      'writeTimeout',
      response(code.writeTimeout),
      'replicas did not answer a write in time; it may have been applied',
    ],
    ['readTimeout', response(code.readTimeout), 'replicas did not answer a read in time'],
    ['a timeout', late, LATE],
    ['timeouts of all nodes', fromNodes({ a: late, b: refused, c: 'Host considered as DOWN' }), LATE],
  ])('%s', (_, error, reason) => {
    expect(toStorageError(error)).toMatchObject({ kind: 'timeout', reason });
  });

  it.each([
    [
      'half a commit log segment in 5.0',
      code.invalid,
      `Rejected an oversized mutation (9437255/8388608) for keyspace: kask. Top keys are: values.${KEY}`,
    ],
    [
      'half a commit log segment in 4.0',
      code.serverError,
      'java.lang.IllegalArgumentException: Mutation of 16.5MiB is too large for the maximum size of 16MiB',
    ],
    ['a frame', code.invalid, 'Request is too big: length 20971589 exceeds maximum allowed length 16777216.'],
    [
      'a guardrail',
      code.invalid,
      'Guardrail column_value_size violated: Value of column value has size 2MiB, this exceeds the failure threshold of 1MiB.',
    ],
  ])('a value beyond %s', (_, number, message) => {
    expect(toStorageError(response(number, message))).toMatchObject({ kind: 'too_large', reason: TOO_LARGE });
  });
});

it.each<[string, Error]>([
  ['a wrong argument', new errors.ArgumentError('wrong')],
  ['an internal error of the driver', new errors.DriverInternalError('fault')],
  ['a fault of this program', new TypeError('undefined is not a function')],
])('%s is returned unchanged', (_, error) => {
  expect(toStorageError(error)).toBe(error);
});

it.each<[string, boolean, Error]>([
  ['a timeout', true, late],
  ['readTimeout', true, response(code.readTimeout)],
  ['overloaded', true, response(code.overloaded)],
  ['a busy connection', true, new errors.BusyConnectionError('a', 2048, 1)],
  ['late roles', true, response(code.unauthorized, 'Unable to perform authorization: Operation timed out')],
  ['a timeout beside another answer', true, fromNodes({ a: late, b: response(code.serverError) })],
  ['roles without replicas', false, response(code.unauthorized, 'Unable to perform authorization: Cannot')],
  ['unavailableException', false, response(code.unavailableException)],
  ['a refused connection', false, fromNodes({ a: refused })],
  ['no node', false, fromNodes({})],
])('%s counts as a timeout or an overload: %s', (_, isTimeoutOrOverload, error) => {
  expect(toStorageError(error)).toMatchObject({ isTimeoutOrOverload });
});

it('every error code has a reason, except those of faults in this program', () => {
  const unchanged = Object.entries(code).filter(
    ([, number]) => typeof number === 'number' && !(toStorageError(response(number)) instanceof StorageError),
  );
  expect(unchanged.map(([name]) => name).sort()).toEqual([
    'alreadyExists',
    'clientWriteFailure',
    'configError',
    'functionFailure',
    'protocolError',
    'syntaxError',
  ]);
});

it('a reason contains no message of a server, and an error about a large value has no cause', () => {
  const tooLarge = response(code.invalid, `Rejected an oversized mutation, ${KEY}`);
  for (const error of [tooLarge, fromNodes({ 'a:9042': tooLarge, 'b:9042': refused })])
    expect(inspect(toStorageError(error), { depth: Infinity, showHidden: true })).not.toContain(KEY);
  for (const number of Object.values(code).filter((each) => typeof each === 'number'))
    expect((toStorageError(response(number)) as Partial<StorageError>).reason ?? '').not.toContain(KEY);
});

describe('the message for the log', () => {
  const SECRETS = `${KEY} 0x${Buffer.from(KEY).toString('hex')}`;
  const messagesOf = (error: Error) =>
    [error, fromNodes({ a: error, b: refused })].map((each) => toStorageError(each).message);

  it.each<[number, string]>([
    [
      code.invalid,
      'Guardrail replica_disk_usage violated: Write request failed because disk usage exceeds failure threshold',
    ],
    [code.invalid, 'Guardrail partition_size violated'],
    [code.invalid, 'table values does not exist'],
    [code.invalid, 'Undefined column name value'],
    [code.invalid, 'ttl is too large. requested (700000000) maximum (630720000)'],
    [code.invalid, 'Rejected an oversized mutation (9437255/8388608)'],
    [code.invalid, 'Request is too big: length 20971589 exceeds maximum allowed length 16777216'],
    [code.unauthorized, 'User kask has no MODIFY permission on <table kask.values>'],
    [code.unauthorized, 'You do not have access to this datacenter'],
    [code.overloaded, 'Request breached global limit of 100 requests/second'],
    [code.overloaded, 'Too many in flight hints: 2049'],
    [code.overloaded, 'Server is shutting down'],
    [code.serverError, 'java.lang.IllegalStateException'],
    [
      code.unavailableException,
      'Not enough replicas available for query at consistency EACH_QUORUM (2 required but only 0 alive)',
    ],
    [code.writeTimeout, 'Server timeout during write query at consistency EACH_QUORUM'],
    [code.readFailure, 'Server failure during read query at consistency LOCAL_QUORUM'],
  ])('has the known beginning of the error %d "%s", and nothing after it', (number, known) => {
    const error = response(number, `${known}: ${SECRETS}`);
    const { reason } = toStorageError(error) as StorageError;
    expect(reason).not.toContain(known);
    expect(messagesOf(error)).toEqual([`${reason}: ${known}`, `${reason}: ${known}`]);
  });

  it.each([
    `Invalid STRING constant (${SECRETS})`,
    'Invalid key: Guardrail key_of_a_client violated',
    'Invalid key:\nGuardrail key_of_a_client violated',
  ])('has nothing of the unknown message %j', (message) => {
    expect(messagesOf(response(code.invalid, message))).toEqual([TABLE, TABLE]);
  });
});

/** The tests above construct their errors. These fail if a new driver builds them differently. */
describe('an error that the driver builds', () => {
  const CQL = 'SELECT value';
  let node: MisbehavingNode;
  let silent: MisbehavingNode;

  /** Returns the error of a statement that fails on one node. */
  async function failureOn({ address, port }: MisbehavingNode): Promise<unknown> {
    const client = new Client({
      contactPoints: [node.address],
      localDataCenter: node.datacenter,
      protocolOptions: { port: node.port, maxVersion: 4 },
      pooling: { warmup: false },
    });
    await client.connect();
    const host = client.hosts.get(`${address}:${port}`);
    const retry = new policies.retry.FallthroughRetryPolicy();
    const failure = await client.execute(CQL, [], { host, retry }).catch(toStorageError);
    await client.shutdown();
    return failure;
  }

  beforeEach(async () => {
    node = await MisbehavingNode.start();
    silent = await MisbehavingNode.start({ address: '127.0.0.2', port: node.port });
    silent.on(OPCODE.startup, () => undefined);
  });
  afterEach(() => Promise.all([node.stop(), silent.stop()]));

  it('is a lost connection if the node closes the socket', async () => {
    node.on(OPCODE.query, (_, { socket }) => void socket.end());
    // A client that is connected already would go on reconnecting after its shutdown.
    const contact = identifyContactPoint(node.address, {
      protocolOptions: { port: node.port, maxVersion: 4 },
    });
    expect(await contact.catch(toStorageError)).toMatchObject({ reason: LOST });
  });

  it('is a lost connection if the node has none yet', async () => {
    node.peers = [silent];
    expect(await failureOn(silent)).toMatchObject({ reason: LOST });
  });

  it.each([
    [
      'Not enough replicas available for query at consistency LOCAL_QUORUM (2 required but only 1 alive)',
      code.unavailableException,
      [int(2), int(1)],
    ],
    [
      'Server timeout during write query at consistency LOCAL_QUORUM',
      code.writeTimeout,
      [int(1), int(2), string('SIMPLE')],
    ],
  ])('has a message that may be logged: %s', async (detail, number, fields) => {
    const details = Buffer.concat([short(types.consistencies.localQuorum), ...fields]);
    node.on(OPCODE.query, (message, from) =>
      message.body.includes(CQL) ? from.replyError(message, number, KEY, details) : true,
    );
    expect(await failureOn(node)).toMatchObject({ detail });
  });
});
