import { randomBytes } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { Counter } from 'prom-client';
import type { RequestTrace } from '../../tracing/request-trace.js';
import {
  type Condition,
  type DeleteOptions,
  isMet,
  MISS,
  OK,
  type RenewOptions,
  type Row,
  rowId,
  type SetOptions,
  UNMET,
  type WriteResult,
} from '../session-store.js';
import { StorageError } from '../storage-error.js';
import { CassandraService, type Limits } from './cassandra.service.js';
import type { TransactionRequest, TransactionResult } from './lightweight-transaction.js';

/** Writes to one row that may wait. More would time out, and would use up the concurrency limit of all rows. */
const MAX_QUEUE_LENGTH = 256;
const QUEUE_TIMEOUT = 'other conditional writes of the same key take all the time';

type Conditional<Options> = Omit<Options, 'condition'> & { readonly condition: Condition };

/** `IF value = ?` or `IF value != ?`. */
interface Comparison {
  readonly operator: 'Equal' | 'NotEqual';
  readonly value: Buffer | null;
}

const COMPARISONS: Record<'any' | 'absent' | 'present', Comparison> = {
  // Random bytes that no stored value equals, so the comparison always holds.
  any: { operator: 'NotEqual', value: randomBytes(16) },
  absent: { operator: 'Equal', value: null },
  present: { operator: 'NotEqual', value: null },
};

/** Conditional writes to one row. */
interface Queue {
  length: number;
  last: Promise<unknown>;
  /** The latest value on which all replicas agreed, and the earliest time at which they did. */
  agreed?: { readonly value: Buffer | undefined; readonly since: number };
}

interface Turn extends Limits {
  readonly row: Row;
  readonly queue: Queue;
  readonly arrivedAt: number;
}

/**
 * Writes sessions with lightweight transactions (ADR 0014). A condition that is a function is evaluated here, for the value that a
 * read has found. The transaction then replaces exactly this value. `unmet` is only reported for a value on which the
 * replicas agreed, because a plain read may be stale.
 *
 * Concurrent transactions on the same key delay each other, so this process executes them one after the other. The agreed value
 * of one also answers the waiting ones: if a hundred clients create the same session, two transactions suffice.
 */
@Injectable()
export class ConditionalWrites {
  private readonly queues = new Map<string, Queue>();

  constructor(
    private readonly cassandra: CassandraService,
    @InjectMetric('kask_cassandra_conditional_writes_total') private readonly outcomes: Counter<'outcome'>,
  ) {
    for (const outcome of ['applied', 'unmet', 'overtaken', 'unknown', 'failed'])
      outcomes.inc({ outcome }, 0);
  }

  set(row: Row, value: Buffer, options: Conditional<SetOptions>): Promise<WriteResult> {
    const { condition, ttlSeconds, trace } = options;
    return this.inTurn(row, trace, async (turn) => {
      const update = (comparison: Comparison) => this.update(turn, { value, ttlSeconds, comparison });
      return (await this.write(turn, condition, update)).isApplied ? OK : UNMET;
    });
  }

  renew(row: Row, { condition, ttlSeconds, trace }: Conditional<RenewOptions>): Promise<WriteResult> {
    return this.inTurn(row, trace, async (turn) => {
      const { isApplied, value } = await this.write(
        turn,
        (found) => isMet(condition, found),
        (comparison) => this.update(turn, { value: comparison.value as Buffer, ttlSeconds, comparison }),
      );
      if (!value) return MISS;
      return isApplied ? { outcome: 'ok', session: { value, ttlSeconds } } : UNMET;
    });
  }

  delete(row: Row, { condition, trace }: Conditional<DeleteOptions>): Promise<WriteResult> {
    return this.inTurn(row, trace, async (turn) => {
      if (condition === 'absent') return (await this.readAgreed(turn)) ? UNMET : OK;
      const { isApplied } = await this.write(
        turn,
        condition === 'any' ? 'present' : condition,
        ({ operator, value }) =>
          this.execute(turn, { statement: `deleteIf${operator}`, row, values: [row.key, value] }),
      );
      return isApplied || condition === 'any' ? OK : UNMET;
    });
  }

  private async inTurn(
    row: Row,
    trace: RequestTrace | undefined,
    write: (turn: Turn) => Promise<WriteResult>,
  ): Promise<WriteResult> {
    const arrivedAt = performance.now();
    const deadline = arrivedAt + this.cassandra.timeoutMs;
    const id = rowId(row);
    const queue = this.queues.get(id) ?? { length: 0, last: Promise.resolve() };
    if (queue.length >= MAX_QUEUE_LENGTH) throw new StorageError('unavailable', QUEUE_TIMEOUT);
    this.queues.set(id, queue);
    queue.length++;
    const result = queue.last.then(() => write({ row, queue, arrivedAt, deadline, trace }));
    queue.last = result.catch(() => undefined);
    try {
      return await result;
    } finally {
      if (--queue.length === 0) this.queues.delete(id);
    }
  }

  /** Resolves with the value that was compared, or with the one that does not meet the condition. */
  private async write(
    turn: Turn,
    condition: Condition,
    execute: (comparison: Comparison) => Promise<TransactionResult>,
  ): Promise<TransactionResult> {
    const agreed = agreedSinceArrival(turn);
    if (typeof condition === 'string') {
      if (agreed && !isMet(condition, agreed.value)) return { isApplied: false, value: agreed.value };
      const result = await execute(COMPARISONS[condition]);
      this.outcomes.inc({ outcome: result.isApplied ? 'applied' : 'unmet' });
      return result;
    }
    let value = agreed ? agreed.value : await this.read(turn);
    if (!agreed && !isMet(condition, value)) value = await this.readAgreed(turn);
    while (isMet(condition, value)) {
      const result = await execute({ operator: 'Equal', value: value ?? null });
      this.outcomes.inc({ outcome: result.isApplied ? 'applied' : 'overtaken' });
      if (result.isApplied) return { isApplied: true, value };
      value = result.value;
    }
    this.outcomes.inc({ outcome: 'unmet' });
    return { isApplied: false, value };
  }

  private update(
    turn: Turn,
    { value, ttlSeconds, comparison }: { value: Buffer; ttlSeconds: number; comparison: Comparison },
  ): Promise<TransactionResult> {
    const { row } = turn;
    const values = [ttlSeconds, value, row.key, comparison.value];
    return this.execute(turn, { statement: `updateIf${comparison.operator}`, row, values }, value);
  }

  private async readAgreed(turn: Turn): Promise<Buffer | undefined> {
    const { row } = turn;
    return (await this.execute(turn, { statement: 'getSerial', row, values: [row.key] })).value;
  }

  private async read(turn: Turn): Promise<Buffer | undefined> {
    requireTime(turn);
    return (await this.cassandra.run({ statement: 'get', row: turn.row }, turn))?.value;
  }

  /** `newValue` is the value that the row has if the transaction is applied. */
  private async execute(
    turn: Turn,
    request: TransactionRequest,
    newValue?: Buffer,
  ): Promise<TransactionResult> {
    const since = performance.now();
    try {
      requireTime(turn);
      const result = await this.cassandra.runConditional(request, turn);
      turn.queue.agreed = { value: result.isApplied ? newValue : result.value, since };
      return result;
    } catch (error) {
      const isTimeout = error instanceof StorageError && error.kind === 'timeout';
      this.outcomes.inc({ outcome: isTimeout && request.statement !== 'getSerial' ? 'unknown' : 'failed' });
      throw error;
    }
  }
}

function agreedSinceArrival({ queue, arrivedAt }: Turn): Queue['agreed'] {
  return queue.agreed && queue.agreed.since >= arrivedAt ? queue.agreed : undefined;
}

/** Prevents a write whose outcome the client would not learn. */
function requireTime({ deadline }: Turn): void {
  if (performance.now() >= deadline) throw new StorageError('unavailable', QUEUE_TIMEOUT);
}
