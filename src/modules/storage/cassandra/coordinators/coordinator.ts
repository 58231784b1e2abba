import { type Client, errors, type Host, policies, type types } from 'cassandra-driver';
import { withTimeout } from '../../storage-timeout.js';
import { innerErrors, MixedUpAnswer } from '../cassandra-errors.js';
import { type BoundStatement, isAnswerTo } from '../statements.js';
import { NodeHealth } from './node-health.js';

const PROBE_TIMEOUT_MS = 500;
/** A node is silent if it owes an answer, and has sent none, for this time. */
const SILENT_SECONDS = 5;
/** The driver waits this much longer than the request, because a late answer shows that the node is not silent. */
const LATE_ANSWER_MS = 10_000;
/** The driver keeps a value until the node has answered, also after the client has got its 504. */
const MAX_UNANSWERED_BYTES = 32 * 1024 * 1024;
const NO_RETRY = new policies.retry.FallthroughRetryPolicy();

export interface CoordinatorOptions {
  /** A read that tests whether a deprioritized node has recovered. */
  probe: BoundStatement;
  /** Whether a node has reported the expected cluster and datacenter on its current connection. */
  isMember: (host: Host) => boolean;
  isLastNode: (node: Coordinator) => boolean;
  onHealthChange?: (address: string, isDeprioritized: boolean, reason: string) => void;
  /** The connection to this node cannot be trusted any more. */
  onMixedUpAnswer?: (address: string) => void;
}

/** A request that is sent to one node. */
export interface Attempt {
  readonly request: BoundStatement;
  /** A time of `performance.now()`. */
  readonly deadline: number;
  /** Called if the node is deprioritized before it has answered. */
  readonly onDeprioritized?: () => void;
}

/** A node that coordinates statements. The driver owns its connection. */
export class Coordinator {
  readonly address: string;
  readonly health = new NodeHealth({
    probe: () => this.probe(),
    isLastNode: () => this.options.isLastNode(this),
    onChange: (isDeprioritized, reason) => {
      this.options.onHealthChange?.(this.address, isDeprioritized, reason);
      if (isDeprioritized) for (const attempt of this.unanswered) attempt.onDeprioritized?.();
    },
  });
  /** Time of the last result or error that the node has sent, by `performance.now()`. */
  lastAnswerAt = -Infinity;
  /** How long the node took for that answer. */
  lastLatencyMs = 0;
  private readonly unanswered = new Set<Attempt>();
  private unansweredBytes = 0;
  private owesAnswer = false;
  private silentSeconds = 0;
  /** Counts ticks instead of reading the clock, so that a pause of this process is not taken for silence. */
  private readonly silenceTimer = setInterval(() => {
    if (this.owesAnswer) this.silentSeconds++;
  }, 1_000).unref();

  constructor(
    private readonly driver: Client,
    readonly host: Host,
    private readonly options: CoordinatorOptions,
  ) {
    this.address = host.address;
  }

  /**
   * A silent node gets no requests. The driver tests only an idle connection with a heartbeat, and replaces it if that
   * fails. TCP alone notices the death of a node only after many minutes.
   */
  get isAvailable(): boolean {
    return this.options.isMember(this.host) && this.silentSeconds <= SILENT_SECONDS;
  }

  /**
   * Executes the request on this node, without a retry. May settle long after the deadline. Rejects with a
   * NoHostAvailableError or a BusyConnectionError if the request was not sent.
   */
  async execute(attempt: Attempt): Promise<types.Row | undefined> {
    if (!this.isAvailable) throw new errors.NoHostAvailableError({ [this.address]: 'down or silent' });
    if (this.unansweredBytes > MAX_UNANSWERED_BYTES)
      throw new errors.BusyConnectionError(this.address, this.unanswered.size, 1);
    const result = await this.send(attempt);
    if (isAnswerTo(attempt.request, result)) return result.first() ?? undefined;
    this.options.onMixedUpAnswer?.(this.address);
    throw new MixedUpAnswer();
  }

  /** Resolves if the node executes a read in time. */
  probe(): Promise<unknown> {
    const attempt = { request: this.options.probe, deadline: performance.now() + PROBE_TIMEOUT_MS };
    return withTimeout(this.execute(attempt), PROBE_TIMEOUT_MS, 'the probe was not answered in time');
  }

  close(): void {
    clearInterval(this.silenceTimer);
    this.health.close();
  }

  private async send(attempt: Attempt): Promise<types.ResultSet> {
    const { statement, values, timestamp } = attempt.request;
    const bytes = bytesOf(values);
    const sentAt = performance.now();
    this.unanswered.add(attempt);
    this.unansweredBytes += bytes;
    this.owesAnswer = true;
    try {
      const result = await this.driver.execute(statement.cql, values, {
        host: this.host,
        prepare: true,
        retry: NO_RETRY,
        consistency: statement.consistency,
        timestamp,
        readTimeout: Math.ceil(Math.max(attempt.deadline - performance.now(), 0)) + LATE_ANSWER_MS,
      });
      this.recordAnswer(sentAt);
      return result;
    } catch (error) {
      const reason = this.unwrap(error);
      if (reason instanceof errors.ResponseError) this.recordAnswer(sentAt);
      throw reason;
    } finally {
      this.unanswered.delete(attempt);
      this.unansweredBytes -= bytes;
      if (this.unanswered.size === 0) this.endSilence();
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
    this.lastAnswerAt = performance.now();
    this.lastLatencyMs = this.lastAnswerAt - sentAt;
    this.endSilence();
  }

  private endSilence(): void {
    this.owesAnswer = false;
    this.silentSeconds = 0;
  }
}

function bytesOf(values: BoundStatement['values']): number {
  return values.reduce<number>((sum, value) => sum + (Buffer.isBuffer(value) ? value.length : 0), 0);
}
