import { once } from 'node:events';
import { connect, Socket } from 'node:net';
import { auth, errors } from 'cassandra-driver';
import {
  type ClientConnection,
  type ClientMessage,
  frame,
  int,
  MisbehavingNode,
  OPCODE,
  rowsOf,
  short,
  shortBytes,
  string,
} from '../../../../../test/harness/cassandra/misbehaving-node.js';
import { eventually } from '../../../../../test/harness/cassandra/poll.js';
import { RecordedAttempt } from '../../../../../test/harness/cassandra/recorded-attempt.js';
import { statementsFor, type StatementName } from '../statements.js';
import type { Connection } from './connection.js';
import { ConnectionLost } from './errors.js';
import { type NodeOptions, openConnection } from './open-connection.js';
import { TimerWheel } from './timer-wheel.js';

/** Longer than any test. */
const LONG_MS = 20_000;
const SHORT_MS = 30;
const UNPREPARED = 0x2500;
const OVERLOADED = 0x1001;
const ADA = Buffer.from('Ada');

let node: MisbehavingNode;
const STATEMENTS = statementsFor('sessions.values');
let options: NodeOptions;
let closing: AbortController;
let connection: Connection;
let skippedMs: number;
const realNow = performance.now.bind(performance);

beforeEach(async () => {
  node = await MisbehavingNode.start();
  closing = new AbortController();
  skippedMs = 0;
  options = {
    connectTimeoutMs: LONG_MS,
    heartbeatMs: LONG_MS,
    statements: [STATEMENTS.get, STATEMENTS.set, STATEMENTS.delete],
    wheel: new TimerWheel(5),
    name: 'test',
    version: '1',
  };
});

afterEach(async () => {
  jest.restoreAllMocks();
  closing.abort();
  connection?.close();
  await node.stop();
});

async function open(port = node.port): Promise<Connection> {
  connection = await openConnection({ host: '127.0.0.1', port }, options, closing.signal);
  return connection;
}

/** Resolves once every statement is prepared. */
async function openPrepared(): Promise<void> {
  await open();
  for (const statement of ['get', 'set', 'delete'] as const) await execute({ statement }).value();
  node.messages.length = 0;
}

let timestamp = 1_700_000_000_000_000;

interface Request {
  statement?: StatementName;
  key?: string;
  value?: Buffer;
  timeoutMs?: number;
}

function execute({ statement = 'get', key = 'key', value = ADA, timeoutMs = LONG_MS }: Request = {}) {
  const values = statement === 'set' ? ([key, value, 60] as const) : ([key] as const);
  const attempt = new RecordedAttempt(
    { statement: STATEMENTS[statement], values, timestamp: timestamp++ },
    performance.now() + timeoutMs,
  );
  connection.execute(attempt);
  return attempt;
}

interface Held {
  message: ClientMessage;
  from: ClientConnection;
}

/** Leaves EXECUTE messages unanswered. */
function holdExecutions(): Held[] {
  const held: Held[] = [];
  node.on(OPCODE.execute, (message, from) => void held.push({ message, from }));
  return held;
}

const untilLength = (list: unknown[], length: number): Promise<void> =>
  eventually(() => Promise.resolve(expect(list).toHaveLength(length)));
const untilClosed = (): Promise<void> =>
  eventually(() => Promise.resolve(expect(node.openConnections).toBe(0)));
const end = (): Promise<Error> => new Promise((resolve) => (connection.onEnd = resolve));
const isTimeout = (error: unknown): boolean => error instanceof errors.OperationTimedOutError;

/** Moves `performance.now()` forward, but no timer. */
function advanceClock(ms: number): void {
  skippedMs += ms;
  jest.spyOn(performance, 'now').mockImplementation(() => realNow() + skippedMs);
}

async function turns(): Promise<void> {
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve));
}

describe('answers', () => {
  beforeEach(openPrepared);

  it('reach their requests in any order, many in one chunk', async () => {
    const keys = Array.from({ length: 500 }, (_, i) => `key ${i}`);
    const held = holdExecutions();
    const attempts = keys.map((key) => execute({ key }));
    await untilLength(held, 500);
    const answers = held
      .reverse()
      .map(({ message: { stream, execution } }) =>
        frame(stream, OPCODE.result, rowsOf(Buffer.from(`of ${execution?.key}`))),
      );
    node.lastConnection.write(...answers);
    const values = await Promise.all(attempts.map((attempt) => attempt.value()));
    expect(values.map(String)).toEqual(keys.map((key) => `of ${key}`));
  });

  it('never come on stream 0, where Cassandra reports that some request has waited too long', async () => {
    const held = holdExecutions();
    const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`);
    for (const key of keys) node.rows.set(key, Buffer.from(`of ${key}`));
    const attempts = keys.slice(0, 10).map((key) => execute({ key }));
    await untilLength(held, 10);
    node.lastConnection.reply({ stream: 0 }, OPCODE.error, Buffer.concat([int(OVERLOADED), string('late')]));
    await turns();
    attempts.push(...keys.slice(10).map((key) => execute({ key })));
    await untilLength(held, 20);
    for (const { message, from } of held) node.answer(message, from);
    const values = await Promise.all(attempts.map((attempt) => attempt.value()));
    expect(values.map(String)).toEqual(keys.map((key) => `of ${key}`));
  });

  it('may arrive byte by byte', async () => {
    node.on(OPCODE.execute, ({ stream }, from) => {
      void (async () => {
        for (const byte of frame(stream, OPCODE.result, rowsOf(ADA))) {
          from.write(Buffer.from([byte]));
          await new Promise((resolve) => setImmediate(resolve));
        }
      })();
    });
    expect(await execute().value()).toEqual(ADA);
    expect(await execute().value()).toEqual(ADA);
  });

  it.each([0, 1, 65_000, 2_129_920])('may have a value of %i bytes', async (size) => {
    const value = Buffer.alloc(size, 'Ada');
    await execute({ statement: 'set', value }).value();
    const other = execute({ key: 'other' });
    expect((await execute().value())?.equals(value)).toBe(true);
    expect(await other.value()).toBeUndefined();
  });

  it('are not overwritten by later ones', async () => {
    node.rows.set('key', Buffer.from('first'));
    const first = await execute().value();
    node.rows.set('key', Buffer.from('other'));
    await execute().value();
    expect(first).toEqual(Buffer.from('first'));
  });

  const tracing = Buffer.alloc(16, 7);
  const warnings = Buffer.concat([short(2), string('too many tombstones'), string('')]);
  const payload = Buffer.concat([short(2), string('a'), int(3), Buffer.from('xyz'), string('b'), int(-1)]);
  it.each([
    ['a tracing id', 0x02, [tracing]],
    ['warnings', 0x08, [warnings]],
    ['a custom payload', 0x04, [payload]],
    ['all of them', 0x0e, [tracing, warnings, payload]],
  ])('may begin with %s', async (_, flags, parts) => {
    node.on(OPCODE.execute, (message, from) =>
      from.reply(message, OPCODE.result, Buffer.concat([...parts, rowsOf(ADA)]), flags),
    );
    expect(await execute().value()).toEqual(ADA);
    const error = Buffer.concat([...parts, int(0x1000), string('unavailable')]);
    node.on(OPCODE.execute, (message, from) => from.reply(message, OPCODE.error, error, flags));
    expect(await execute().failure()).toMatchObject({ code: 0x1000, message: 'unavailable' });
  });

  const column = (...names: string[]) => Buffer.concat([...names.map(string), short(3)]);
  const row = Buffer.concat([int(1), int(3), ADA, int(4), int(60)]);
  it.each([
    ['of one table', [int(0x01), int(1), string('sessions'), string('values'), column('value')]],
    ['of each column', [int(0x00), int(1), column('sessions', 'values', 'value')]],
    ['of a custom type', [int(0x00), int(1), string('s'), string('t'), string('c'), short(0), string('x.Y')]],
    ['that is left out', [int(0x04), int(1)]],
    ['with a paging state', [int(0x06), int(1), int(2), Buffer.from('pq')]],
  ])('may have metadata %s', async (_, metadata) => {
    node.on(OPCODE.execute, (message, from) =>
      from.reply(message, OPCODE.result, Buffer.concat([int(2), ...metadata, row])),
    );
    expect(await execute().value()).toEqual(ADA);
  });

  it('are undefined without a row, and for a row without a value', async () => {
    expect(await execute().value()).toBeUndefined();
    node.on(OPCODE.execute, (message, from) => from.reply(message, OPCODE.result, rowsOf(null)));
    expect(await execute().value()).toBeUndefined();
  });

  it('contain the remaining TTL, and 0 without expiry', async () => {
    node.rows.set('key', ADA);
    expect(await execute().row()).toEqual({ value: ADA, ttlSeconds: 0 });
    node.on(OPCODE.execute, (message, from) => from.reply(message, OPCODE.result, rowsOf(ADA, 86_400)));
    expect(await execute().row()).toEqual({ value: ADA, ttlSeconds: 86_400 });
  });

  it('are distinguished from events', async () => {
    node.on(OPCODE.execute, (_message, from) => {
      from.write(frame(-1, OPCODE.event, Buffer.from('anything')));
      return true;
    });
    expect(await execute().value()).toBeUndefined();
  });
});

describe('an error of the node', () => {
  beforeEach(openPrepared);

  it.each([0x0000, 0x000a, 0x0100, 0x1000, 0x1001, 0x1100, 0x1200, 0x1500, 0x2000, 0x2100, 0x2200, 0x7777])(
    'fails its request and no other: %i',
    async (code) => {
      node.on(OPCODE.execute, (message, from) =>
        from.replyError(message, code, 'because', Buffer.alloc(11, 1)),
      );
      const attempt = execute({ statement: 'set' });
      expect(await attempt.failure()).toMatchObject({ code, message: 'because' });
      node.behave(OPCODE.execute);
      expect(await execute().value()).toBeUndefined();
      expect(attempt.outcomes).toHaveLength(1);
    },
  );
});

describe('a statement that the node has forgotten', () => {
  beforeEach(openPrepared);
  const forget = (message: ClientMessage, from: ClientConnection): void =>
    from.replyError(message, UNPREPARED, 'unknown', shortBytes(Buffer.from('id')));

  it('is prepared and executed again with the same timestamp', async () => {
    let times = 0;
    node.on(OPCODE.execute, (message, from) => (times++ === 0 ? forget(message, from) : true));
    await execute({ statement: 'set' }).value();
    expect(node.messages.map(({ opcode }) => opcode)).toEqual([
      OPCODE.execute,
      OPCODE.prepare,
      OPCODE.execute,
    ]);
    expect(node.executions()[1]).toEqual(node.executions()[0]);
  });

  it('fails the request if the node forgets it again', async () => {
    node.on(OPCODE.execute, forget);
    expect(await execute().failure()).toMatchObject({ code: UNPREPARED });
    expect(node.executions()).toHaveLength(2);
    expect(connection.error).toBeUndefined();
  });

  it('fails the request with the error of PREPARE, and is prepared again for the next one', async () => {
    node.on(OPCODE.execute, forget);
    node.on(OPCODE.prepare, (message, from) => from.replyError(message, 0x2200, 'no table'));
    expect(await execute().failure()).toMatchObject({ code: 0x2200, message: 'no table' });
    node.behave(OPCODE.execute);
    node.behave(OPCODE.prepare);
    expect(await execute().value()).toBeUndefined();
  });

  it('is prepared once for hundreds of requests', async () => {
    const held = holdExecutions();
    const attempts = Array.from({ length: 300 }, (_, i) => execute({ key: String(i) }));
    await untilLength(held, 300);
    node.behave(OPCODE.execute);
    const unprepared = Buffer.concat([int(UNPREPARED), string('unknown')]);
    node.lastConnection.write(...held.map(({ message }) => frame(message.stream, OPCODE.error, unprepared)));
    await Promise.all(attempts.map((attempt) => attempt.value()));
    expect(node.messages.filter(({ opcode }) => opcode === OPCODE.prepare).length).toBeLessThan(10);
    expect(attempts.every((attempt) => attempt.outcomes.length === 1)).toBe(true);
  });
});

describe('an answer that is late', () => {
  it('is ignored, and its stream is not used before it has arrived', async () => {
    await openPrepared();
    node.rows.set('late', Buffer.from('of another user'));
    const held = holdExecutions();
    const late = execute({ key: 'late', timeoutMs: SHORT_MS });
    expect(isTimeout(await late.failure())).toBe(true);
    const others = Array.from({ length: 200 }, (_, i) => execute({ key: `other ${i}` }));
    await untilLength(held, 201);
    const [stream, ...otherStreams] = held.map(({ message }) => message.stream);
    expect(otherStreams).not.toContain(stream);
    for (const { message, from } of held) node.answer(message, from); // the late one first
    expect(await Promise.all(others.map((other) => other.value()))).toEqual(others.map(() => undefined));
    expect(late.outcomes).toHaveLength(1);
    expect(connection.inFlight).toBe(0);

    held.length = 0;
    const again = Array.from({ length: 201 }, () => execute());
    await untilLength(held, 201);
    expect(held.map(({ message }) => message.stream)).toContain(stream);
    for (const { message, from } of held) node.answer(message, from);
    await Promise.all(again.map((each) => each.value()));
  });

  it.each([
    { state: 'answers', silentMs: LONG_MS / 2, maxLate: 1_024 },
    { state: 'is silent', silentMs: LONG_MS, maxLate: 64 },
  ])(
    'ends the connection to a node that $state when more than $maxLate are late',
    async ({ silentMs, maxLate }) => {
      await openPrepared();
      advanceClock(LONG_MS);
      await execute().value();
      advanceClock(silentMs);
      holdExecutions();
      const ended = end();
      const waiting = execute();
      const late = Array.from({ length: maxLate }, () => execute({ timeoutMs: SHORT_MS }));
      for (const each of late) expect(isTimeout(await each.failure())).toBe(true);
      expect(connection.error).toBeUndefined();
      const last = execute({ timeoutMs: SHORT_MS });
      expect(isTimeout(await last.failure())).toBe(true);
      expect((await ended).message).toMatch(`left ${maxLate} requests without an answer`);
      expect(await waiting.failure()).toBeInstanceOf(ConnectionLost);
      for (const each of [...late, last, waiting]) expect(each.outcomes).toHaveLength(1);
    },
  );

  it('does not count a later pause of the process as silence of the node', async () => {
    await openPrepared();
    holdExecutions();
    const late = Array.from({ length: 65 }, () => execute({ timeoutMs: SHORT_MS }));
    advanceClock(LONG_MS);
    for (const each of late) expect(isTimeout(await each.failure())).toBe(true);
    expect(connection.error).toBeUndefined();
  });

  it('fails a request whose deadline has already passed', async () => {
    await openPrepared();
    holdExecutions();
    for (const timeoutMs of [0, -1, -5_000])
      expect(isTimeout(await execute({ timeoutMs }).failure())).toBe(true);
  });

  it('fails a request whose statement is not prepared in time', async () => {
    node.on(OPCODE.prepare, () => false);
    await open();
    const attempt = execute({ timeoutMs: SHORT_MS });
    expect(isTimeout(await attempt.failure())).toBe(true);
    for (const message of node.messages.filter(({ opcode }) => opcode === OPCODE.prepare))
      node.answer(message, node.lastConnection);
    await turns();
    expect(node.executions()).toEqual([]);
    expect(attempt.outcomes).toHaveLength(1);
  });
});

describe('a violation of the protocol ends the connection and fails its requests', () => {
  type Violation = (message: ClientMessage, from: ClientConnection) => void;
  const result =
    (...parts: Buffer[]): Violation =>
    (message, from) =>
      from.reply(message, OPCODE.result, Buffer.concat(parts));
  const rows = (count: number, ...cells: Buffer[]) => result(int(2), int(4), int(2), int(count), ...cells);
  const withHeader =
    (change: (header: Buffer) => void): Violation =>
    ({ stream }, from) => {
      const bytes = frame(stream, OPCODE.result);
      change(bytes);
      from.write(bytes);
    };

  it.each<[string, Violation]>([
    ['a stream that was never used', (_, from) => from.reply({ stream: 20_000 }, OPCODE.result, int(1))],
    ['a message that is no result', (message, from) => from.reply(message, OPCODE.ready)],
    ['the answer to a write', result(int(1))],
    ['the answer to PREPARE', result(int(4))],
    ['two rows', rows(2, int(1), ADA, int(-1), int(1), ADA, int(-1))],
    ['a negative number of rows', rows(-1)],
    ['a missing row', rows(1)],
    ['a truncated value', rows(1, int(9), ADA)],
    ['a value without its TTL', rows(1, int(3), ADA)],
    ['an empty result', result()],
    ['an empty error', (message, from) => from.reply(message, OPCODE.error)],
    [
      'a column of a compound type',
      result(int(2), int(1), int(1), string('s'), string('t'), string('c'), short(0x20)),
    ],
    ['compression', (message, from) => from.reply(message, OPCODE.result, rowsOf(undefined), 0x01)],
    ['endless warnings', (message, from) => from.reply(message, OPCODE.result, short(65_535), 0x08)],
    ['another protocol version', withHeader((header) => header.writeUInt8(0x85, 0))],
    ['a request', withHeader((header) => header.writeUInt8(0x04, 0))],
    ['an absurd length', withHeader((header) => header.writeInt32BE(0x7fffffff, 5))],
    ['a negative length', withHeader((header) => header.writeInt32BE(-1, 5))],
    ['another protocol', (_, from) => from.write(Buffer.from('HTTP/1.1 400 Bad Request\r\n\r\n'))],
    ['a closed socket', (_, from) => from.cut()],
    ['an orderly end', (_, from) => void from.socket.end()],
    ['a reset', (_, from) => void from.socket.resetAndDestroy()],
    [
      'half an answer',
      ({ stream }, from) => void from.socket.end(frame(stream, OPCODE.result, rowsOf(ADA)).subarray(0, -5)),
    ],
  ])('%s', async (_, violate) => {
    await openPrepared();
    const ended = end();
    const held = holdExecutions();
    const attempts = [execute(), execute({ key: 'other' })];
    await untilLength(held, 2);
    const [first, second] = held as [Held, Held];
    violate(first.message, first.from);
    expect(await ended).toBeInstanceOf(ConnectionLost);
    node.answer(second.message, second.from);
    await turns();
    for (const attempt of attempts) expect(attempt.outcomes).toEqual([expect.any(ConnectionLost)]);
    expect(await execute().failure()).toBeInstanceOf(ConnectionLost);
  });

  it('rows as the answer to a write', async () => {
    await openPrepared();
    node.on(OPCODE.execute, (message, from) => from.reply(message, OPCODE.result, rowsOf(ADA)));
    expect(await execute({ statement: 'delete' }).failure()).toBeInstanceOf(ConnectionLost);
  });

  it('a second answer to the same request', async () => {
    await openPrepared();
    const ended = end();
    node.on(OPCODE.execute, ({ stream }, from) => {
      const answer = frame(stream, OPCODE.result, rowsOf(undefined));
      from.write(answer, answer);
    });
    const attempt = execute();
    expect(await ended).toBeInstanceOf(ConnectionLost);
    expect(attempt.outcomes).toEqual([undefined]);
  });

  it('another answer to PREPARE than an id', async () => {
    node.on(OPCODE.prepare, (message, from) => from.reply(message, OPCODE.result, int(1)));
    await open();
    expect(await execute().failure()).toBeInstanceOf(ConnectionLost);
    expect(connection.error).toBeDefined();
  });
});

describe('requests fail', () => {
  it('when the connection is closed, whether they wait for an answer or for PREPARE', async () => {
    await openPrepared();
    holdExecutions();
    const attempts = Array.from({ length: 50 }, (_, i) => execute({ key: String(i) }));
    node.on(OPCODE.prepare, () => false);
    attempts.push(execute({ statement: 'deleteLocally' }), execute({ statement: 'deleteLocally' }));
    connection.close();
    connection.close();
    for (const attempt of attempts) expect(await attempt.failure()).toBeInstanceOf(ConnectionLost);
    expect(attempts.every((attempt) => attempt.outcomes.length === 1)).toBe(true);
    await untilClosed();
  });

  it('when another request closes the connection on its answer', async () => {
    await openPrepared();
    const held = holdExecutions();
    const first = execute();
    first.answered = () => connection.close();
    const other = execute();
    await untilLength(held, 2);
    node.lastConnection.write(
      ...held.map(({ message }) => frame(message.stream, OPCODE.result, rowsOf(undefined))),
    );
    await other.ended;
    await turns();
    expect(other.outcomes).toHaveLength(1);
  });

  it('when 2,048 others are in flight', async () => {
    await openPrepared();
    holdExecutions();
    const attempts = Array.from({ length: 2_048 }, () => execute());
    expect(await execute().failure()).toBeInstanceOf(errors.BusyConnectionError);
    expect(attempts.every((attempt) => attempt.outcomes.length === 0)).toBe(true);
  });

  it('when the node does not read the requests', async () => {
    await openPrepared();
    node.lastConnection.socket.pause();
    const attempts: RecordedAttempt[] = [];
    const isBusy = ({ error }: RecordedAttempt): boolean => error instanceof errors.BusyConnectionError;
    while (!attempts.some(isBusy)) {
      attempts.push(execute({ statement: 'set', value: Buffer.alloc(1024 * 1024), timeoutMs: 300 }));
      await new Promise((resolve) => setImmediate(resolve));
      // The limit is 8 MiB. The kernel buffers some more.
      expect(attempts.length).toBeLessThan(60);
    }
    for (const attempt of attempts.filter((each) => !isBusy(each)))
      expect(isTimeout(await attempt.failure())).toBe(true);
    node.lastConnection.socket.resume();
    await eventually(async () => expect(await execute({ key: 'other' }).value()).toBeUndefined());
    expect(attempts.every((attempt) => attempt.outcomes.length === 1)).toBe(true);
  });
});

describe('a control message', () => {
  it('is written without waiting for the end of the turn', async () => {
    await openPrepared();
    const write = jest.spyOn(Socket.prototype, 'write');
    const deadline = performance.now() + LONG_MS;
    const answer = connection.send(OPCODE.options, Buffer.alloc(0), { deadline, read: () => undefined });
    const writesAtOnce = write.mock.calls.length;
    await answer;
    expect(writesAtOnce).toBe(1);
  });
});

describe('a silent connection', () => {
  /** Resolves with the function that the heartbeat's timer calls. */
  async function openWithHeartbeat(): Promise<() => void> {
    const intervals = jest.spyOn(globalThis, 'setInterval');
    await openPrepared();
    return intervals.mock.calls.find(([, ms]) => ms === LONG_MS)![0];
  }

  it('gets a heartbeat even if an answer has just arrived', async () => {
    const heartbeat = await openWithHeartbeat();
    heartbeat();
    await turns();
    await execute().value();
    expect(node.messages.map(({ opcode }) => opcode)).toEqual([OPCODE.options, OPCODE.execute]);
  });

  it.each<[string, (message: ClientMessage, from: ClientConnection) => boolean | void]>([
    ['an answer', () => true],
    ['an error', (message, from) => from.replyError(message, 0x1001, 'overloaded')],
  ])('stays open if the node answers the heartbeat with %s', async (_, answer) => {
    options.heartbeatMs = 200;
    let heartbeats = 0;
    await openPrepared();
    node.on(OPCODE.options, (message, from) => {
      heartbeats++;
      return answer(message, from);
    });
    await eventually(() => Promise.resolve(expect(heartbeats).toBeGreaterThan(3)));
    expect(connection.error).toBeUndefined();
  });

  it('stays open if it is busy and an answer arrived during a pause of the process', async () => {
    const heartbeat = await openWithHeartbeat();
    const held = holdExecutions();
    const [first] = Array.from({ length: 2_048 }, () => execute({ timeoutMs: 2 * LONG_MS }));
    await untilLength(held, 2_048);
    node.answer((held[0] as Held).message, node.lastConnection);
    advanceClock(LONG_MS);
    heartbeat();
    await first?.value();
    await turns();
    expect(connection.error).toBeUndefined();
  });

  it('stays open if it is busy and the process pauses just before a heartbeat is sent', async () => {
    const heartbeat = await openWithHeartbeat();
    holdExecutions();
    for (let i = 0; i < 2_048; i++) execute({ timeoutMs: 3 * LONG_MS });
    heartbeat();
    advanceClock(LONG_MS);
    await turns();
    expect(connection.error).toBeUndefined();
  });

  it('gives the node one interval to answer a heartbeat, also after a pause of the process', async () => {
    const heartbeat = await openWithHeartbeat();
    node.on(OPCODE.options, () => false);
    holdExecutions();
    advanceClock(LONG_MS);
    heartbeat();
    advanceClock(LONG_MS);
    await turns();
    // A timeout shows that the timer wheel has turned.
    await execute({ timeoutMs: SHORT_MS }).failure();
    expect(connection.error).toBeUndefined();
    advanceClock(LONG_MS);
    await execute({ timeoutMs: SHORT_MS }).failure();
    await turns();
    expect(connection.error?.message).toMatch(/is silent$/);
  });

  it('is closed if the node does not answer the heartbeat', async () => {
    options.heartbeatMs = SHORT_MS;
    node.on(OPCODE.options, () => false);
    await openPrepared();
    const ended = end();
    holdExecutions();
    const attempt = execute();
    expect((await ended).message).toMatch(/is silent$/);
    expect(await attempt.failure()).toBeInstanceOf(ConnectionLost);
    await untilClosed();
  });
});

describe('the handshake', () => {
  beforeEach(() => {
    options.authentication = new auth.PlainTextAuthProvider('kask', 'secret');
    node.on(OPCODE.startup, (message, from) =>
      from.reply(message, OPCODE.authenticate, string('org.apache.cassandra.auth.PasswordAuthenticator')),
    );
    node.on(OPCODE.authResponse, (message, from) => from.reply(message, OPCODE.authSuccess, int(-1)));
  });

  const failure = (port = node.port): Promise<unknown> =>
    open(port).then(
      () => undefined,
      (error: unknown) => error,
    );

  it('sends user name and password', async () => {
    await open();
    const token = node.messages.find(({ opcode }) => opcode === OPCODE.authResponse)?.body;
    expect(token?.subarray(4)).toEqual(Buffer.from('\0kask\0secret'));
  });

  describe.each([
    ['STARTUP', OPCODE.startup],
    ['AUTH_RESPONSE', OPCODE.authResponse],
  ])('fails if the node answers %s', (_, opcode) => {
    afterEach(untilClosed);

    it.each<[string, (message: ClientMessage, from: ClientConnection) => void]>([
      ['by closing the socket', (_message, from) => from.cut()],
      ['by ending the connection', (_message, from) => void from.socket.end()],
      ['by a reset', (_message, from) => void from.socket.resetAndDestroy()],
      ['with another message', (message, from) => from.reply(message, OPCODE.result, int(1))],
      ['with garbage', (_message, from) => from.write(Buffer.from('\x15\x03\x03\0\x02\x02\x46 garbage'))],
      ['in protocol version 3', (_message, from) => from.write(Buffer.from([0x83, 0, 0, 0, 0, 0, 0, 0, 0]))],
    ])('%s', async (_case, behave) => {
      node.on(opcode, behave);
      expect(await failure()).toMatchObject({ message: expect.any(String) as string });
    });

    it('with an error', async () => {
      node.on(opcode, (message, from) => from.replyError(message, 0x1002, 'starting'));
      expect(await failure()).toMatchObject({ code: 0x1002, message: 'starting' });
    });

    it('too late', async () => {
      options.connectTimeoutMs = 3 * SHORT_MS;
      node.on(opcode, () => false);
      expect(isTimeout(await failure())).toBe(true);
    });

    it('after the signal was aborted', async () => {
      node.on(opcode, () => void closing.abort());
      expect(await failure()).toBeInstanceOf(ConnectionLost);
    });
  });

  it('fails if no node listens', async () => {
    const { port } = node;
    await node.stop();
    expect(await failure(port)).toMatchObject({ code: 'ECONNREFUSED' });
    node = await MisbehavingNode.start();
  });

  it('starts no heartbeat if the node sends more than the answer', async () => {
    const intervals = jest.spyOn(globalThis, 'setInterval');
    node.on(OPCODE.startup, ({ stream }, from) =>
      from.write(frame(stream, OPCODE.ready), Buffer.from('more than that')),
    );
    options.heartbeatMs = 54_321;
    expect(await failure()).toBeInstanceOf(Error);
    expect(intervals.mock.calls.filter(([, ms]) => ms === 54_321)).toEqual([]);
    intervals.mockRestore();
  });

  it('fails with an AuthenticationError for a wrong or missing password', async () => {
    node.on(OPCODE.authResponse, (message, from) => from.replyError(message, 0x0100, 'wrong password'));
    expect(await failure()).toEqual(new errors.AuthenticationError('wrong password'));
    options.authentication = undefined;
    expect(await failure()).toBeInstanceOf(errors.AuthenticationError);
  });

  describe('with challenges', () => {
    const challenges: string[] = [];
    type Done = (error: Error | null, token?: Buffer) => void;
    const provider = {
      newAuthenticator: () => ({
        initialResponse: (done: Done) => done(null, Buffer.from('hello')),
        evaluateChallenge: (challenge: Buffer, done: Done) => {
          challenges.push(String(challenge));
          if (String(challenge) === 'impossible') done(new Error('no idea'));
          else done(null, challenge);
        },
      }),
    };
    const challenge = (text: string): Buffer => Buffer.concat([int(text.length), Buffer.from(text)]);

    beforeEach(() => {
      challenges.length = 0;
      options.authentication = provider as unknown as auth.AuthProvider;
    });

    it('answers all of them', async () => {
      const texts = ['first', 'second', 'third'];
      node.on(OPCODE.authResponse, (message, from) => {
        const text = texts.shift();
        if (text) from.reply(message, OPCODE.authChallenge, challenge(text));
        else from.reply(message, OPCODE.authSuccess, int(-1));
      });
      await open();
      expect(challenges).toEqual(['first', 'second', 'third']);
    });

    it('fails if the authenticator fails', async () => {
      node.on(OPCODE.authResponse, (message, from) =>
        from.reply(message, OPCODE.authChallenge, challenge('impossible')),
      );
      expect(await failure()).toEqual(new Error('no idea'));
      await untilClosed();
    });

    it('fails in time if they do not end', async () => {
      options.connectTimeoutMs = 200;
      node.on(OPCODE.authResponse, (message, from) => from.reply(message, OPCODE.authChallenge, int(-1)));
      expect(isTimeout(await failure())).toBe(true);
      await untilClosed();
    });
  });

  it('fails in time if the node reads nothing', async () => {
    options.connectTimeoutMs = 3 * SHORT_MS;
    node.on(OPCODE.startup, (_message, from) => void from.socket.pause());
    expect(isTimeout(await failure())).toBe(true);
    await once(node.lastConnection.socket.resume(), 'close');
  });
});

it('writes a request at once if no other is in flight, and further ones of that turn together', async () => {
  const endpoint = { host: '127.0.0.1', port: node.port };
  const socket = connect(endpoint);
  connection = await openConnection({ ...endpoint, socket }, options, closing.signal);
  for (const statement of ['get', 'set', 'delete'] as const) await execute({ statement }).value();
  const write = jest.spyOn(socket, 'write');
  const attempts = ['a', 'b', 'c'].map((key) => execute({ key }));
  expect(write).toHaveBeenCalledTimes(1);
  await Promise.all(attempts.map((attempt) => attempt.value()));
  expect(write).toHaveBeenCalledTimes(2);
});
