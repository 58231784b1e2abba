import { errors, type types } from 'cassandra-driver';
import { isRetryable } from '../cassandra-errors.js';
import type { BoundStatement, Statement } from '../statements.js';
import type { Attempt, Coordinator } from './coordinator.js';
import type { HedgePolicy } from './hedge-policy.js';

/**
 * A node that has answered nothing for this time is suspected to hang. A node that is only slow, or pauses for garbage
 * collection, answers sooner.
 */
const SILENCE_MS = 500;
/** Once this many nodes have refused a request, others would refuse it as well. */
const MAX_REFUSALS = 3;

export interface ExecutionOptions {
  /** Converts the error with which a request rejects. */
  convertError: (error: Error) => Error;
  onHedge?: (statement: Statement) => void;
  onRetry?: () => void;
}

/** State that all requests share. */
export interface SharedState {
  readonly options: ExecutionOptions;
  lastAnswerAt: number;
  lastAnswerFrom?: Coordinator;
  /** Send time of the latest request that was answered. */
  answeredSentAt: number;
}

interface PlannedRequest {
  readonly request: BoundStatement;
  /** A time of `performance.now()`. */
  readonly deadline: number;
  readonly plan: readonly Coordinator[];
  readonly hedgePolicy: HedgePolicy;
}

interface SentAttempt extends Attempt {
  readonly node: Coordinator;
  readonly sentAt: number;
  error?: Error;
}

const isTimeout = (error?: Error): boolean => error instanceof errors.OperationTimedOutError;

/**
 * Sends a request to one node after the other until one answers. After an error, the next node follows at once. After a
 * delay without an answer, the next node gets the request as well (a hedge), and the first answer counts.
 */
export class RequestExecution {
  private readonly startedAt = performance.now();
  private hedgeDelayMs: number;
  /** In the order in which they were sent. */
  private readonly attempts: SentAttempt[] = [];
  private waiting = 0;
  private refusals = 0;
  private isOver = false;
  private timer: NodeJS.Timeout | undefined;
  private resolve!: (row: types.Row | undefined) => void;
  private reject!: (error: Error) => void;

  constructor(
    private readonly shared: SharedState,
    private readonly planned: PlannedRequest,
  ) {
    this.hedgeDelayMs = planned.hedgePolicy.delayMs;
  }

  run(): Promise<types.Row | undefined> {
    return new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
      const [node] = this.planned.plan;
      if (!node) return this.giveUp();
      this.hedgeIn(this.hedgeDelayMs);
      this.sendTo(node);
    });
  }

  /** Sets the one timer of the request: to the next hedge, or to the deadline if that comes first. */
  private hedgeIn(delayMs: number): void {
    const leftMs = this.planned.deadline - performance.now();
    this.timer =
      delayMs < leftMs
        ? setTimeout(() => this.hedge(), Math.ceil(delayMs))
        : setTimeout(() => this.timeOut(), Math.ceil(Math.max(leftMs, 0)));
  }

  private hedge(): void {
    const { hedgePolicy, plan, request } = this.planned;
    // A coordinator forwards a write to one random node of each other datacenter. If that node hangs, the coordinator seems slow,
    // but may choose another remote node the next time. A request for all datacenters may therefore go to the same coordinator
    // again.
    const node =
      this.nextNode() ?? (hedgePolicy.isGlobal ? plan[this.attempts.length % plan.length] : undefined);
    if (!node || this.isLate) return this.hedgeIn(Infinity);
    this.hedgeDelayMs *= hedgePolicy.budget.backoff;
    this.hedgeIn(this.hedgeDelayMs);
    if (!hedgePolicy.takeToken()) return this.suspectSilentNode();
    this.shared.options.onHedge?.(request.statement);
    request.observer?.hedged(node.address);
    this.sendTo(node);
  }

  private sendTo(node: Coordinator): void {
    const { request, deadline } = this.planned;
    const onDeprioritized = (): void => this.nodeDeprioritized(attempt);
    const attempt: SentAttempt = { request, deadline, onDeprioritized, node, sentAt: performance.now() };
    this.attempts.push(attempt);
    this.waiting++;
    node.execute(attempt).then(
      (row) => this.answered(attempt, row),
      (error: Error) => this.failed(attempt, error),
    );
  }

  private answered(attempt: SentAttempt, row: types.Row | undefined): void {
    if (this.isOver) return;
    this.end();
    const { shared } = this;
    const { hedgePolicy, request } = this.planned;
    shared.lastAnswerAt = performance.now();
    shared.lastAnswerFrom = attempt.node;
    shared.answeredSentAt = Math.max(shared.answeredSentAt, attempt.sentAt);
    // Attempts that met a slow node in another datacenter must not delay the hedges of later requests.
    const sentAt = hedgePolicy.isGlobal ? attempt.sentAt : this.startedAt;
    hedgePolicy.recordLatency(shared.lastAnswerAt - sentAt);
    request.observer?.answered(attempt.node.address);
    attempt.node.health.recordSuccess();
    for (let i = 0; this.attempts[i] !== attempt; i++) this.recordFailure(this.attempts[i] as SentAttempt);
    this.resolve(row);
  }

  private failed(attempt: SentAttempt, error: Error): void {
    if (this.isOver) return;
    attempt.error = error;
    this.waiting--;
    if (!isRetryable(error)) return this.rejectWith(error);
    if (error instanceof errors.ResponseError) this.refusals++;
    if (this.refusals < MAX_REFUSALS && this.retry()) return;
    if (this.waiting === 0) this.giveUp();
  }

  /** Retries without a token, because more requests may wait for the node than there are tokens. */
  private nodeDeprioritized(attempt: SentAttempt): void {
    if (this.isOver || attempt !== this.attempts.at(-1)) return;
    // A deprioritized node gets the retry only if no other attempt can still succeed.
    if (this.waiting === 1 || !this.nextNode()?.health.isDeprioritized) this.retry();
  }

  /** Returns the next untried node, and prefers a healthy one. The health of a node can change after the plan is made. */
  private nextNode(): Coordinator | undefined {
    const untried = this.planned.plan.filter((node) => this.attempts.every((each) => each.node !== node));
    return untried.find(({ health }) => !health.isDeprioritized) ?? untried[0];
  }

  /** An attempt after the deadline would time out at once, and count against a healthy node. */
  private get isLate(): boolean {
    return performance.now() >= this.planned.deadline;
  }

  /** Returns whether the request was sent to a further node. */
  private retry(): boolean {
    const node = this.nextNode();
    if (!node || this.isLate) return false;
    this.shared.options.onRetry?.();
    this.planned.request.observer?.retried(node.address);
    this.sendTo(node);
    return true;
  }

  private timeOut(): void {
    for (const attempt of this.attempts) {
      const { address } = attempt.node;
      attempt.error ??= new errors.OperationTimedOutError(`${address} did not answer in time`, address);
    }
    this.giveUp();
  }

  private giveUp(): void {
    const failures = this.attempts.map(({ node, error }) => [node.address, error]);
    this.rejectWith(new errors.NoHostAvailableError(Object.fromEntries(failures)));
    const { lastAnswerAt, lastAnswerFrom } = this.shared;
    for (const attempt of this.attempts) {
      // Without an answer from another node, the cluster or the network is slow, not the node.
      const isSlowAlone = lastAnswerAt > this.startedAt && lastAnswerFrom !== attempt.node;
      if (isSlowAlone && isTimeout(attempt.error)) this.recordFailure(attempt);
    }
  }

  /** Called when the hedge budget has no token. Records a failure if the node is silent while other nodes answer later requests. */
  private suspectSilentNode(): void {
    const attempt = this.attempts.at(-1) as SentAttempt;
    const hasHung =
      performance.now() - attempt.sentAt > SILENCE_MS && attempt.node.lastAnswerAt < attempt.sentAt;
    if (hasHung && this.shared.answeredSentAt > attempt.sentAt) this.recordFailure(attempt);
  }

  /** Records a failure that another node did not have. Lost connections and slow remote datacenters do not count. */
  private recordFailure({ node, error }: SentAttempt): void {
    if (this.planned.hedgePolicy.isGlobal) return;
    if (!error) node.health.recordFailure('it was silent until another node had answered');
    else if (isTimeout(error) || error instanceof errors.ResponseError)
      node.health.recordFailure(this.shared.options.convertError(error).message);
  }

  private rejectWith(error: Error): void {
    this.end();
    this.reject(this.shared.options.convertError(error));
  }

  private end(): void {
    this.isOver = true;
    clearTimeout(this.timer);
  }
}
