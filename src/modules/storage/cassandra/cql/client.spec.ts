import { EventEmitter } from 'node:events';
import { type Client, errors, types } from 'cassandra-driver';
import { CqlClient } from './client.js';
import type { Attempt } from './connection.js';
import { ConnectionLost } from './errors.js';
import type { Endpoint } from './open-connection.js';
import type { CqlRequest, Statement } from './statement.js';

jest.mock('./open-connection.js', () => ({ openConnection: (endpoint: Endpoint) => mockOpen(endpoint) }));

const code = types.responseErrorCodes;
const TIMEOUT_MS = 2_000;
/** The first hedge, and the tick that it may be late. */
const HEDGE_MS = 50 + 20;
const { localQuorum, eachQuorum } = types.consistencies;
const READ: Statement = {
  name: 'read',
  cql: 'SELECT',
  keyspace: 'sessions',
  consistency: localQuorum,
  readRow: () => 'row',
};
const DELETE: Statement = { name: 'delete', cql: 'DELETE', keyspace: 'sessions', consistency: eachQuorum };
const PROBE: CqlRequest = { statement: READ, values: ['probe'], timestamp: 0 };
const REFUSAL = new errors.ResponseError(code.unavailableException, 'refused');

type Answer = (attempt: Attempt) => void;
const succeed: Answer = (attempt) => attempt.answered('row');
const hang: Answer = () => undefined;
const fail =
  (error: Error): Answer =>
  (attempt) =>
    attempt.failed(error);

/** A node, and the connection that the client has to it. */
class FakeNode {
  answer: Answer = succeed;
  isUp = true;
  openError: Error | undefined;
  connectionsOpened = 0;
  /** Without probes. */
  readonly requests: CqlRequest[] = [];
  readonly inFlight = 0;
  readonly error = undefined;
  onEnd: ((error: ConnectionLost) => void) | undefined;
  private waiting: Attempt[] = [];

  constructor(
    readonly address: string,
    readonly datacenter: string,
  ) {}

  execute(attempt: Attempt): void {
    if (attempt.request !== PROBE) this.requests.push(attempt.request);
    const late = new errors.OperationTimedOutError('late', this.address);
    const timer = setTimeout(() => attempt.failed(late), attempt.deadline - performance.now());
    const end = (): void => {
      clearTimeout(timer);
      this.waiting = this.waiting.filter((each) => each !== waiting);
    };
    const waiting: Attempt = {
      request: attempt.request,
      deadline: attempt.deadline,
      answered: (row) => (end(), attempt.answered(row)),
      failed: (error) => (end(), attempt.failed(error)),
      nodeDeprioritized: () => attempt.nodeDeprioritized?.(),
    };
    this.waiting.push(waiting);
    this.answer(waiting);
  }

  answerWaiting(): void {
    for (const attempt of this.waiting) attempt.answered('late row');
  }

  deprioritize(): void {
    for (const attempt of this.waiting) attempt.nodeDeprioritized?.();
  }

  close(error = new ConnectionLost('the connection was closed')): void {
    for (const attempt of this.waiting) attempt.failed(error);
    this.onEnd?.(error);
  }
}

let nodes: FakeNode[];
let replicas: FakeNode[] | null;
/** By datacenter. */
let factors: Record<string, string>;
let driver: EventEmitter;
let client: CqlClient;
let hedges: string[];
let retries: number;
let healthChanges: string[];

async function mockOpen({ host, port }: Endpoint): Promise<FakeNode> {
  const node = nodes.find(({ address }) => address === `${host}:${port}`) as FakeNode;
  node.connectionsOpened++;
  await Promise.resolve();
  if (node.openError) throw node.openError;
  return node;
}

function hostOf(node: FakeNode) {
  return { address: node.address, datacenter: node.datacenter, isUp: () => node.isUp };
}

function addNodes(count: number, datacenter = 'eqiad'): FakeNode[] {
  const added = Array.from(
    { length: count },
    (_, i) => new FakeNode(`10.0.0.${nodes.length + i}:9042`, datacenter),
  );
  nodes.push(...added);
  return added;
}

async function connect(count: number): Promise<[FakeNode, FakeNode, FakeNode]> {
  const added = addNodes(count);
  replicas = added;
  await client.connect();
  await jest.advanceTimersByTimeAsync(0);
  return added as [FakeNode, FakeNode, FakeNode];
}

function execute(request: Partial<CqlRequest> = {}): Promise<unknown> {
  return client.execute(
    { statement: READ, values: ['key'], timestamp: 1, ...request },
    performance.now() + TIMEOUT_MS,
  );
}

const failureOf = (result: Promise<unknown>): Promise<unknown> => result.catch((error: unknown) => error);
const counts = (of = nodes): number[] => of.map(({ requests }) => requests.length);
const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);
async function executeTimes(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await execute();
}

beforeEach(() => {
  jest.useFakeTimers();
  nodes = [];
  replicas = null;
  factors = {};
  hedges = [];
  retries = 0;
  healthChanges = [];
  driver = Object.assign(new EventEmitter(), {
    hosts: { values: () => nodes.map(hostOf) },
    metadata: { keyspaces: { sessions: { strategyOptions: factors } } },
    getReplicas: (keyspace: string, key: Buffer) =>
      keyspace === 'sessions' && String(key) === 'key' ? replicas : null,
  });
  client = new CqlClient(driver as unknown as Client, {
    name: 'test',
    version: '1',
    connectTimeoutMs: 1_000,
    heartbeatMs: 1_000,
    statements: [READ, DELETE],
    localDatacenter: 'eqiad',
    probe: PROBE,
    convertError: (error) => error,
    onHedge: ({ name }) => hedges.push(name),
    onRetry: () => retries++,
    onHealthChange: (address, isDeprioritized, reason) =>
      healthChanges.push(`${address} ${isDeprioritized ? 'deprioritized' : 'recovered'}: ${reason}`),
  });
});

afterEach(() => {
  client.close();
  jest.useRealTimers();
});

describe('connections', () => {
  it('exist to each node of the local datacenter, and to no other', async () => {
    addNodes(2, 'codfw');
    await connect(2);
    await executeTimes(10);
    expect(client.connections).toBe(2);
    expect(nodes.map((node) => node.connectionsOpened)).toEqual([0, 0, 1, 1]);
  });

  it('fail with the reason of each node', async () => {
    const [first, second] = addNodes(2) as [FakeNode, FakeNode];
    first.openError = new Error('refused');
    second.openError = new Error('still starting');
    await client.connect();
    expect(await failureOf(execute())).toMatchObject({
      innerErrors: {
        [first.address]: { message: 'refused' },
        [second.address]: { message: 'still starting' },
      },
    });
  });

  it('follow the driver when it finds or removes a node', async () => {
    const [first] = await connect(1);
    const [found] = addNodes(1) as [FakeNode];
    driver.emit('hostAdd', hostOf(found));
    driver.emit('hostUp', hostOf(found));
    await pass(0);
    driver.emit('hostRemove', hostOf(first));
    await executeTimes(3);
    expect([client.connections, counts(), found.connectionsOpened]).toEqual([1, [0, 3], 1]);
  });

  it('are retried after 0.25 s, 0.5 s and so on while the driver considers the node up', async () => {
    const [node] = addNodes(1) as [FakeNode];
    node.openError = new Error('refused');
    await client.connect();
    const opened: number[] = [];
    for (const ms of [249, 1, 499, 1, 999, 1]) {
      await pass(ms);
      opened.push(node.connectionsOpened);
    }
    expect(opened).toEqual([1, 2, 2, 3, 3, 4]);
    node.openError = undefined;
    await pass(2_000);
    expect(await execute()).toBe('row');
  });

  it('are not retried while the node is down, but when the driver reports it up', async () => {
    const [node] = await connect(1);
    node.isUp = false;
    expect(await execute()).toBe('row');
    node.close();
    await pass(10_000);
    expect(node.connectionsOpened).toBe(1);
    node.isUp = true;
    driver.emit('hostUp', hostOf(node));
    await pass(0);
    expect(await execute()).toBe('row');
  });

  it('are closed with the client, which then opens no other', async () => {
    const [node] = await connect(1);
    node.answer = hang;
    const running = failureOf(execute());
    client.close();
    expect(await running).toBeInstanceOf(errors.NoHostAvailableError);
    driver.emit('hostUp', hostOf(node));
    await pass(10_000);
    expect([client.connections, node.connectionsOpened]).toEqual([0, 1]);
    expect(await failureOf(execute())).toBeInstanceOf(errors.NoHostAvailableError);
  });
});

describe('requests are sent', () => {
  it('to the replicas of the local datacenter in turn, and only then to other nodes', async () => {
    const remote = addNodes(2, 'codfw');
    const local = await connect(4);
    replicas = [...remote, ...local.slice(0, 2)];
    await executeTimes(10);
    expect(counts()).toEqual([0, 0, 5, 5, 0, 0]);
    for (const node of local.slice(0, 2)) node.answer = fail(REFUSAL);
    await executeTimes(4);
    expect(counts(local)).toEqual([9, 9, 2, 2]);
  });

  it('to all nodes in turn while the replicas are unknown', async () => {
    await connect(3);
    replicas = null;
    await executeTimes(30);
    expect(counts()).toEqual([10, 10, 10]);
  });

  it.each([
    ['2', [30, 0, 0]],
    ['3', [10, 10, 10]],
  ])('to all of three nodes only if each is a replica: replication factor %s', async (eqiad, expected) => {
    replicas = (await connect(3)).slice(0, 1);
    factors.eqiad = eqiad;
    await executeTimes(30);
    expect(counts()).toEqual(expected);
  });

  it('to a deprioritized node only if all others fail, until it recovers', async () => {
    const [first, ...others] = await connect(3);
    first.answer = fail(REFUSAL);
    await executeTimes(30);
    expect([counts()[0], client.deprioritizedNodes]).toEqual([5, 1]);
    expect(healthChanges).toEqual([`${first.address} deprioritized: refused`]);
    for (const node of others) node.answer = fail(REFUSAL);
    await failureOf(execute());
    expect(counts()[0]).toBe(6);
    for (const node of nodes) node.answer = succeed;
    await pass(2_000);
    expect(healthChanges.at(-1)).toBe(`${first.address} recovered: 3 probes succeeded`);
    await executeTimes(30);
    expect(counts()[0]).toBe(16);
  });
});

describe('a request that fails on a node', () => {
  const response = (number: number, message = ''): Error => new errors.ResponseError(number, message);

  it.each<[string, Error]>([
    ...(
      [
        'unavailableException',
        'overloaded',
        'isBootstrapping',
        'serverError',
        'truncateError',
        'readTimeout',
        'writeTimeout',
        'readFailure',
        'writeFailure',
        'unprepared',
        'invalid',
      ] as const
    ).map((name): [string, Error] => [name, response(code[name])]),
    ['unreadable permissions', response(code.unauthorized, 'Unable to perform authorization of permissions')],
    ['a lost connection', new ConnectionLost('lost')],
    ['a busy connection', new errors.BusyConnectionError('a', 2048, 1)],
  ])('is retried unchanged on the next node after: %s', async (_, error) => {
    const [first, second, third] = await connect(3);
    first.answer = second.answer = fail(error);
    expect(await execute()).toBe('row');
    expect([counts(), retries]).toEqual([[1, 1, 1], 2]);
    expect(third.requests[0]).toBe(first.requests[0]);
  });

  it.each<[string, Error]>([
    ['a missing permission', response(code.unauthorized)],
    [
      'a value that is too large',
      response(code.invalid, 'Mutation of 17MiB is too large for the maximum size'),
    ],
    ['a TTL that is too long', response(code.invalid, 'ttl is too large. requested (1) maximum (0)')],
    ['a syntax error', response(code.syntaxError)],
    ['a protocol error', response(code.protocolError)],
    ['a fault of this program', new TypeError('fault')],
  ])('is not retried after: %s', async (_, error) => {
    const [first] = await connect(2);
    first.answer = fail(error);
    expect(await failureOf(execute())).toBe(error);
    expect(counts()).toEqual([1, 0]);
  });

  it('rejects with all errors after three nodes have refused it', async () => {
    await connect(5);
    for (const node of nodes) node.answer = fail(REFUSAL);
    const failure = (await failureOf(execute())) as errors.NoHostAvailableError;
    expect(Object.values(failure.innerErrors as object)).toEqual([REFUSAL, REFUSAL, REFUSAL]);
    expect([client.deprioritizedNodes, retries]).toEqual([0, 2]);
  });

  it('does not deprioritize a node that has lost its connection', async () => {
    const [first] = await connect(2);
    first.answer = fail(new ConnectionLost('lost'));
    await executeTimes(30);
    expect(client.deprioritizedNodes).toBe(0);
  });
});

describe('a request to a node that does not answer', () => {
  async function useAllTokens(): Promise<void> {
    for (const node of nodes) node.answer = hang;
    const slow = Array.from({ length: 15 }, () => execute());
    await pass(2 * HEDGE_MS);
    for (const node of nodes) node.answerWaiting();
    await Promise.all(slow);
  }

  it('is hedged after the delay, and the first answer counts', async () => {
    const [first, second] = await connect(3);
    first.answer = second.answer = hang;
    const result = execute();
    await pass(49);
    expect(counts()).toEqual([1, 0, 0]);
    await pass(21);
    expect(counts()).toEqual([1, 1, 0]);
    expect(second.requests[0]).toBe(first.requests[0]);
    first.answerWaiting();
    second.answerWaiting();
    expect(await result).toBe('late row');
    await pass(TIMEOUT_MS);
    expect([counts(), hedges, retries]).toEqual([[1, 1, 0], ['read'], 0]);
  });

  it('rejects at its deadline if no node answers, and deprioritizes none', async () => {
    await connect(3);
    for (const node of nodes) node.answer = hang;
    const failures = Array.from({ length: 30 }, () => failureOf(execute()));
    await pass(TIMEOUT_MS);
    const [failure] = (await Promise.all(failures)) as errors.NoHostAvailableError[];
    expect(Object.values(failure?.innerErrors as object)).toContainEqual(
      expect.any(errors.OperationTimedOutError),
    );
    expect(client.deprioritizedNodes).toBe(0);
  });

  it('still waits for the first node if the second refuses', async () => {
    const [first, second] = await connect(2);
    first.answer = hang;
    second.answer = fail(REFUSAL);
    const result = execute();
    await pass(HEDGE_MS);
    first.answerWaiting();
    expect(await result).toBe('late row');
  });

  it('is not hedged without tokens, but retried once the node is deprioritized', async () => {
    const [first] = await connect(3);
    first.answer = hang;
    const results = Array.from({ length: 120 }, () => execute());
    await pass(HEDGE_MS);
    expect(await Promise.all(results)).toEqual(Array(120).fill('row'));
    expect(counts()[0]).toBe(40);
    expect(hedges.length).toBeLessThanOrEqual(15);
    expect(healthChanges).toEqual([
      `${first.address} deprioritized: it was silent until another node had answered`,
    ]);
  });

  it('is retried without tokens if the node is silent while others answer', async () => {
    const [first] = await connect(3);
    await useAllTokens();
    for (const node of nodes) node.answer = node === first ? hang : succeed;
    const results: Promise<unknown>[] = [];
    for (let i = 0; i < 60; i++, await pass(20)) results.push(execute());
    expect(new Set(await Promise.all(results))).toEqual(new Set(['row']));
  });

  it('is not a failure of the node if the others are as slow', async () => {
    await connect(3);
    await useAllTokens();
    for (const node of nodes) node.answer = (attempt) => setTimeout(() => attempt.answered('row'), 900);
    const results: Promise<unknown>[] = [];
    for (let i = 0; i < 20; i++, await pass(600)) results.push(execute());
    await pass(900);
    expect(new Set(await Promise.all(results))).toEqual(new Set(['row']));
    expect(healthChanges).toEqual([]);
  });

  it('is a failure of the node if another one has answered other requests in the meantime', async () => {
    const [first, second] = await connect(2);
    first.answer = hang;
    for (let i = 0; i < 5; i++) {
      second.answer = hang;
      const failures = [failureOf(execute()), failureOf(execute())];
      await pass(TIMEOUT_MS / 2);
      second.answerWaiting();
      second.answer = succeed;
      await Promise.all([...failures, pass(TIMEOUT_MS)]);
    }
    expect(healthChanges[0]).toMatch(first.address);
  });
});

describe('a node that is deprioritized while a request waits for another', () => {
  let first: FakeNode, second: FakeNode, third: FakeNode;
  let waiting: Attempt;
  let result: Promise<unknown>;

  beforeEach(async () => {
    [first, second, third] = await connect(3);
    first.answer = (attempt) => (waiting = attempt);
    result = failureOf(execute());
    first.answer = succeed;
    second.answer = fail(REFUSAL);
    await executeTimes(30);
  });

  it.each<[string, () => unknown]>([
    ['a hedge', () => pass(HEDGE_MS)],
    ['a retry after an error', () => waiting.failed(REFUSAL)],
    [
      'a retry after the other node is deprioritized too',
      () => {
        first.answer = fail(REFUSAL);
        return executeTimes(30);
      },
    ],
  ])('is skipped by %s', async (_, cause) => {
    await cause();
    expect([second, third].map(({ requests }) => requests.includes(waiting.request))).toEqual([false, true]);
    expect(await result).toBe('row');
  });

  it('gets the retry if no healthy node is left for the request', async () => {
    second.answer = succeed;
    third.answer = (attempt) => attempt.request === waiting.request || attempt.failed(REFUSAL);
    waiting.failed(REFUSAL);
    await executeTimes(30);
    expect(second.requests).toContain(waiting.request);
    expect(await result).toBe('row');
  });
});

describe('a request whose deadline passes while the process is paused', () => {
  it.each<[string, (node: FakeNode) => unknown]>([
    ['retried', (node) => node.close()],
    ['hedged', () => pass(HEDGE_MS)],
  ])('is not %s', async (_, cause) => {
    const [first] = await connect(3);
    first.answer = hang;
    const result = failureOf(execute());
    const now = performance.now.bind(performance);
    jest.spyOn(performance, 'now').mockImplementation(() => now() + TIMEOUT_MS);
    await cause(first);
    await pass(TIMEOUT_MS);
    expect(counts()).toEqual([1, 0, 0]);
    expect(await result).toBeInstanceOf(errors.NoHostAvailableError);
  });
});

describe('a request that waits for every datacenter', () => {
  const remove = (): Promise<unknown> => execute({ statement: DELETE });

  it('is sent to the same nodes again while none answers, and deprioritizes none', async () => {
    const [, second] = await connect(3);
    for (const node of nodes) node.answer = hang;
    for (let i = 0; i < 6; i++) {
      const result = remove();
      await pass(100 + 110 + 121 + 133 + 4 * 20);
      second.answerWaiting();
      await result;
    }
    expect(counts()).toEqual([10, 10, 10]);
    expect(healthChanges).toEqual([]);
  });

  it('is not sent again to nodes that refuse it', async () => {
    await connect(2);
    for (const node of nodes) node.answer = fail(REFUSAL);
    await failureOf(remove());
    expect(counts()).toEqual([1, 1]);
  });
});

it('reports hedges, retries and the answer to the observer of a request', async () => {
  const [first, second, third] = await connect(3);
  first.answer = fail(REFUSAL);
  second.answer = hang;
  const events: string[] = [];
  const observer = {
    hedged: (address: string) => events.push(`hedged ${address}`),
    retried: (address: string) => events.push(`retried ${address}`),
    answered: (address: string) => events.push(`answered ${address}`),
  };
  const result = execute({ observer });
  await pass(HEDGE_MS);
  await result;
  expect(events).toEqual([
    `retried ${second.address}`,
    `hedged ${third.address}`,
    `answered ${third.address}`,
  ]);
});
