import {
  type ClientConnection,
  type ClientMessage,
  frame,
  int,
  MisbehavingNode,
  OPCODE,
  rowsOf,
  string,
} from '../../../../../test/harness/cassandra/misbehaving-node.js';
import { RecordedAttempt } from '../../../../../test/harness/cassandra/recorded-attempt.js';
import { statementsFor } from '../statements.js';
import type { Connection } from './connection.js';
import { openConnection } from './open-connection.js';
import { TimerWheel } from './timer-wheel.js';

const { get: GET } = statementsFor('sessions.values');
const ROUNDS = 16;
const STEPS = 250;
const LONG_MS = 20_000;
const UNPREPARED = 0x2500;
const ERRORS = [0x0000, 0x1000, 0x1001, 0x1100, 0x1200, 0x2200];

/** Returns the same numbers for the same seed, so that a failure can be repeated (mulberry32). */
function generator(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32) * below);
  };
}

interface Held {
  message: ClientMessage;
  from: ClientConnection;
}

/** Executes requests on a node that answers them in any order, late, wrongly or never. */
class Interleaving {
  readonly sent: { key: string; attempt: RecordedAttempt }[] = [];
  private held: Held[] = [];
  private connection: Connection | undefined;

  constructor(
    private readonly node: MisbehavingNode,
    private readonly random: (below: number) => number,
  ) {
    node.on(OPCODE.execute, (message, from) => void this.held.push({ message, from }));
  }

  async run(): Promise<void> {
    const options = {
      connectTimeoutMs: LONG_MS,
      heartbeatMs: LONG_MS,
      statements: [GET],
      wheel: new TimerWheel(5),
      name: 'test',
      version: '1',
    };
    const endpoint = { host: '127.0.0.1', port: this.node.port };
    for (let step = 0; step < STEPS; step++) {
      if (!this.connection || this.connection.error)
        this.connection = await openConnection(endpoint, options, new AbortController().signal);
      await this.step(this.connection);
    }
    this.connection?.close();
    await Promise.all(this.sent.map(({ attempt }) => attempt.ended));
    for (const { from } of this.held) from.cut();
    for (let i = 0; i < 10; i++) await turn();
  }

  private async step(connection: Connection): Promise<void> {
    const action = this.random(100);
    if (action < 40) this.send(connection, 1 + this.random(8), LONG_MS);
    else if (action < 46) this.send(connection, 1 + this.random(3), this.random(15) - 2);
    else if (action < 75) this.answer(1 + this.random(8));
    else if (action < 80) this.refuse(ERRORS[this.random(ERRORS.length)] as number);
    else if (action < 85) this.refuse(UNPREPARED);
    else if (action < 86) this.pick()?.from.cut();
    else if (action < 87) connection.close();
    else if (action < 88)
      this.pick()?.from.write(Buffer.from(Array.from({ length: 30 }, () => this.random(256))));
    else if (action < 95) await turn();
    else await new Promise((resolve) => setTimeout(resolve, this.random(12)));
    if (this.random(3) > 0) await turn();
  }

  private send(connection: Connection, count: number, timeoutMs: number): void {
    for (let i = 0; i < count; i++) {
      const key = `key ${this.sent.length} of ${this.random(1_000_000)}`;
      const request = { statement: GET, values: [key], timestamp: this.sent.length } as const;
      const attempt = new RecordedAttempt(request, performance.now() + timeoutMs);
      this.sent.push({ key, attempt });
      connection.execute(attempt);
    }
  }

  /** Sends several answers in one chunk, which is split at a random place. */
  private answer(count: number): void {
    const first = this.pick();
    if (!first) return;
    const answers: Buffer[] = [];
    for (let held: Held | undefined = first; held && answers.length < count; held = this.pick(first.from)) {
      const { stream, execution } = held.message;
      answers.push(frame(stream, OPCODE.result, rowsOf(valueOf(execution?.key as string))));
    }
    const bytes = Buffer.concat(answers);
    const split = this.random(bytes.length);
    first.from.write(bytes.subarray(0, split));
    first.from.write(bytes.subarray(split));
  }

  private refuse(code: number): void {
    const held = this.pick();
    held?.from.write(frame(held.message.stream, OPCODE.error, Buffer.concat([int(code), string('no')])));
  }

  private pick(from?: ClientConnection): Held | undefined {
    this.held = this.held.filter((held) => held.from.isOpen);
    const candidates = from ? this.held.filter((held) => held.from === from) : this.held;
    const held = candidates[this.random(candidates.length)];
    if (held) this.held.splice(this.held.indexOf(held), 1);
    return held;
  }
}

/** A third of the keys has no row. The other values contain their key, and some are larger than a chunk. */
function valueOf(key: string): Buffer | undefined {
  const number = Number(key.split(' ')[1]);
  if (number % 3 === 0) return undefined;
  return Buffer.from(key.repeat(number % 20 === 1 ? 20_000 : 1));
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

it.each(Array.from({ length: ROUNDS }, (_, i) => i + 1))(
  'every request has one outcome, and only its own value (seed %i)',
  async (seed) => {
    const node = await MisbehavingNode.start();
    try {
      const interleaving = new Interleaving(node, generator(seed));
      await interleaving.run();
      expect(interleaving.sent.length).toBeGreaterThan(100);
      for (const { key, attempt } of interleaving.sent) {
        expect(attempt.outcomes).toHaveLength(1);
        if (!attempt.error) expect(String(await attempt.value())).toBe(String(valueOf(key)));
      }
      expect(interleaving.sent.some(({ attempt }) => !attempt.error)).toBe(true);
    } finally {
      await node.stop();
    }
  },
);
