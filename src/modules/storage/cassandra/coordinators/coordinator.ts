import { type Client, errors, type Host, policies, types } from 'cassandra-driver';
import { withTimeout } from '../../storage-timeout.js';
import { innerErrors, MixedUpAnswer } from '../cassandra-errors.js';
import { type BoundStatement, isAnswerTo } from '../statements.js';
import { NodeHealth } from './node-health.js';

/** A healthy node answers sooner, also if it pauses for garbage collection. */
export const SLOW_MS = 500;
/** A connection is stalled if its node owes an answer, and has sent none, for this time. */
const STALLED_MS = 5_000;
/** The driver waits this much longer than the request, because a late answer shows that the connection is not stalled. */
const LATE_ANSWER_MS = 10_000;
/** The driver keeps a value until the node has answered, also after the client has got its 504. */
const MAX_UNANSWERED_BYTES = 32 * 1024 * 1024;
const NO_RETRY = new policies.retry.FallthroughRetryPolicy();

export interface CoordinatorOptions {
  /** A read that tests whether a deprioritized node has recovered. */
  probe: BoundStatement;
  /** Whether a node has reported the expected cluster and datacenter on its current connection. */
  isMember: (host: Host) => boolean;
  onHealthChange?: (address: string, isDeprioritized: boolean, reason: string) => void;
  /** The connection to this node cannot be trusted any more. */
  onMixedUpAnswer?: (address: string) => void;
}

/** A node that coordinates statements. The driver owns its connection. */
export class Coordinator {
  readonly address: string;
  readonly health = new NodeHealth({
    probe: () => this.probe(),
    onChange: (...change) => this.options.onHealthChange?.(this.address, ...change),
  });
  /** The last result or error that the node has sent. `at` is a time of `performance.now()`. */
  lastAnswer = { at: -Infinity, durationMs: 0 };
  /** When the first request after the last answer was sent. */
  private askedAt: number | undefined;
  private unanswered = 0;
  private unansweredBytes = 0;

  constructor(
    private readonly driver: Client,
    readonly host: Host,
    private readonly options: CoordinatorOptions,
  ) {
    this.address = host.address;
  }

  /** Whether the node has owed an answer for half a second. A busy node still answers some requests. */
  get hangs(): boolean {
    return this.owedMs >= SLOW_MS;
  }

  /** Whether the node neither hangs nor is overloaded. */
  get isResponsive(): boolean {
    return !this.hangs && this.lastAnswer.durationMs <= SLOW_MS;
  }

  /**
   * A stalled connection gets no requests. The driver tests only an idle connection with a heartbeat, and replaces it if that
   * fails. TCP alone notices the death of a node only after many minutes.
   */
  get isAvailable(): boolean {
    return this.options.isMember(this.host) && this.owedMs < STALLED_MS;
  }

  /**
   * Executes the request on this node, without a retry. May settle long after the deadline, a time of `performance.now()`. Rejects
   * with a NoHostAvailableError or a BusyConnectionError if the request was not sent.
   */
  async execute(request: BoundStatement, deadline: number): Promise<types.Row | undefined> {
    if (!this.isAvailable) throw new errors.NoHostAvailableError({ [this.address]: 'down or stalled' });
    if (this.unansweredBytes > MAX_UNANSWERED_BYTES)
      throw new errors.BusyConnectionError(this.address, this.unanswered, 1);
    const result = await this.send(request, deadline);
    if (isAnswerTo(request, result)) return result.first() ?? undefined;
    this.options.onMixedUpAnswer?.(this.address);
    throw new MixedUpAnswer();
  }

  /** How long the node has owed an answer without sending any, in milliseconds. */
  private get owedMs(): number {
    return this.askedAt === undefined ? 0 : performance.now() - this.askedAt;
  }

  private probe(): Promise<unknown> {
    const answer = this.execute(this.options.probe, performance.now() + SLOW_MS);
    return withTimeout(answer, SLOW_MS, 'the probe was not answered in time');
  }

  private async send({ statement, values, timestamp }: BoundStatement, deadline: number) {
    const bytes = bytesOf(values);
    const sentAt = performance.now();
    // A statement that waits for other datacenters says nothing about the speed of this node.
    const isTimed = statement.consistency !== types.consistencies.eachQuorum;
    if (isTimed) this.askedAt ??= sentAt;
    this.unanswered++;
    this.unansweredBytes += bytes;
    try {
      const result = await this.driver.execute(statement.cql, values, {
        host: this.host,
        prepare: true,
        retry: NO_RETRY,
        consistency: statement.consistency,
        timestamp,
        readTimeout: Math.ceil(Math.max(deadline - sentAt, 0)) + LATE_ANSWER_MS,
      });
      if (isTimed) this.recordAnswer(sentAt);
      return result;
    } catch (error) {
      const reason = this.unwrap(error);
      if (isTimed && reason instanceof errors.ResponseError) this.recordAnswer(sentAt);
      throw reason;
    } finally {
      this.unansweredBytes -= bytes;
      if (--this.unanswered === 0) this.askedAt = undefined;
    }
  }

  /** The driver wraps some errors, such as that of a statement which it cannot prepare again. */
  private unwrap(error: unknown): unknown {
    const inner = error instanceof errors.NoHostAvailableError && innerErrors(error)[this.address];
    return inner instanceof errors.ResponseError || inner instanceof errors.BusyConnectionError
      ? inner
      : error;
  }

  private recordAnswer(sentAt: number): void {
    const at = performance.now();
    this.lastAnswer = { at, durationMs: at - sentAt };
    this.askedAt = undefined;
  }
}

function bytesOf(values: BoundStatement['values']): number {
  return values.reduce<number>((sum, value) => sum + (Buffer.isBuffer(value) ? value.length : 0), 0);
}
