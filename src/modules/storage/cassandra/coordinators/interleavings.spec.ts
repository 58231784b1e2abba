import { cassandraModule } from '../../../../../test/harness/cassandra/cassandra-module.js';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import {
  type ClientConnection,
  type ClientMessage,
  frame,
  MisbehavingNode,
} from '../../../../../test/harness/cassandra/misbehaving-node.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { sessionRows, string } from '../../../../../test/harness/cassandra/results.js';
import { Settings } from '../../../../config/settings.js';
import { StorageError } from '../../storage-error.js';
import { CassandraService } from '../cassandra.service.js';
import { type SelectedColumns, statementsFor } from '../statements/statements.js';

const TABLE = 'kask.values';
const ROUNDS = 8;
const STEPS = 250;
const LONG_MS = 20_000;
/** Below Jest's timeout, so that a missing reconnection fails with its own message. */
const RECONNECT_MS = 45_000;
const UNPREPARED = 0x2500;
const OVERLOADED = 0x1001;
const ERRORS = [0x0000, OVERLOADED, 0x1002, 0x2200];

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
  readonly sent: { key: string; outcome: Promise<SelectedColumns | undefined | Error> }[] = [];
  private held: Held[] = [];

  constructor(
    private readonly node: MisbehavingNode,
    private readonly cassandra: CassandraService,
    private readonly random: (below: number) => number,
  ) {
    node.on(OPCODE.execute, (message, from) => void this.held.push({ message, from }));
  }

  async run(): Promise<void> {
    for (let step = 0; step < STEPS; step++) await this.step();
    this.node.on(OPCODE.execute, (_message, from) => from.cut());
    for (const connection of this.node.connections) connection.cut();
  }

  private async step(): Promise<void> {
    const action = this.random(100);
    if (action < 40) this.send(1 + this.random(8), LONG_MS);
    else if (action < 46) this.send(1 + this.random(3), this.random(15) - 2);
    else if (action < 75) this.answer(1 + this.random(8));
    else if (action < 80) this.refuse(ERRORS[this.random(ERRORS.length)] as number);
    else if (action < 85) this.refuse(UNPREPARED, string(statementsFor(TABLE).get.cql));
    else if (action < 86) await this.cut();
    else if (action < 89) this.refuseOnStreamZero();
    else if (action < 95) await turn();
    else await new Promise((resolve) => setTimeout(resolve, this.random(12)));
    if (this.random(3) > 0) await turn();
  }

  private send(count: number, timeoutMs: number): void {
    for (let i = 0; i < count; i++) {
      const key = `key ${this.sent.length} of ${this.random(1_000_000)}`;
      const deadline = performance.now() + timeoutMs;
      const read = this.cassandra.run({ statement: 'get', row: { table: TABLE, key } }, { deadline });
      this.sent.push({ key, outcome: read.catch((error: Error) => error) });
    }
  }

  private async cut(): Promise<void> {
    const { length } = this.node.connections;
    this.node.lastConnection.cut();
    await eventually(() => {
      expect(this.node.connections.length).toBeGreaterThan(length);
      expect(this.cassandra.connectedHosts()).toHaveLength(1);
    }, RECONNECT_MS);
  }

  /** Sends several answers in one chunk, which is split at a random place. */
  private answer(count: number): void {
    const first = this.pick();
    if (!first) return;
    const answers: Buffer[] = [];
    for (let held: Held | undefined = first; held && answers.length < count; held = this.pick(first.from)) {
      const { stream, execution } = held.message;
      const key = execution?.key as string;
      answers.push(frame(stream, OPCODE.result, sessionRows(key, valueOf(key))));
    }
    const bytes = Buffer.concat(answers);
    const split = this.random(bytes.length);
    first.from.write(bytes.subarray(0, split));
    first.from.write(bytes.subarray(split));
  }

  private refuse(code: number, details?: Buffer): void {
    const held = this.pick();
    held?.from.replyError(held.message, code, 'no', details);
  }

  private refuseOnStreamZero(): void {
    const held = this.pick();
    held?.from.replyError({ ...held.message, stream: 0 }, OVERLOADED);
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
  'every request ends with its own value or with an error of the storage (seed %i)',
  async (seed) => {
    const node = await MisbehavingNode.start();
    const settings = new Settings();
    Object.assign(settings.cassandra, { hosts: [node.address], port: node.port });
    const module = await (await cassandraModule(settings).compile()).init();
    try {
      const cassandra = module.get(CassandraService);
      await eventually(() => expect(cassandra.connectedHosts()).toHaveLength(1));
      const interleaving = new Interleaving(node, cassandra, generator(seed));
      await interleaving.run();
      let answered = 0;
      for (const { key, outcome } of interleaving.sent) {
        const row = await outcome;
        if (row instanceof StorageError) {
          expect(row.reason).not.toContain('another request');
          continue;
        }
        answered++;
        const value = valueOf(key);
        expect(row && String((row as SelectedColumns).value)).toBe(value && String(value));
      }
      expect(interleaving.sent.length).toBeGreaterThan(100);
      expect(answered).toBeGreaterThan(0);
    } finally {
      await module.close();
      await node.stop();
    }
  },
);
