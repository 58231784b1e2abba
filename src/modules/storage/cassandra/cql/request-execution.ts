import { errors } from 'cassandra-driver';
import type { Attempt } from './connection.js';
import { isRetryable } from './errors.js';
import type { HedgePolicy } from './hedge-policy.js';
import type { CqlNode } from './node.js';
import type { CqlRequest, Statement } from './statement.js';
import { Expiring, type TimerWheel } from './timer-wheel.js';

/** A node is suspected if it has answered nothing for this time. Slow nodes, and pauses of garbage collectors, answer sooner. */
const SILENCE_MS = 500;
/** Once this many nodes have refused a request, others would refuse it as well. */
const MAX_REFUSALS = 3;

export interface ExecutionOptions {
  /** Converts the error with which a request rejects. */
  convertError: (error: Error) => Error;
  onHedge?: (statement: Statement) => void;
  onRetry?: () => void;
}

/** State that all requests of a client share. */
export interface SharedState {
  readonly options: ExecutionOptions;
  readonly wheel: TimerWheel;
  readonly hedgePolicies: Map<Statement, HedgePolicy>;
  lastAnswerAt: number;
  lastAnswerFrom?: CqlNode;
  /** Send time of the latest request that was answered. */
  answeredSentAt: number;
}

const isTimeout = (error?: Error): boolean => error instanceof errors.OperationTimedOutError;

/**
 * Sends a request to one node after the other until one answers. After an error, the next node follows at once. After a
 * delay without an answer, the next node gets the request as well (a hedge), and the first answer counts.
 */
export class RequestExecution extends Expiring {
  deadline = 0;
  private readonly startedAt = performance.now();
  private readonly hedgePolicy: HedgePolicy;
  private hedgeDelayMs: number;
  /** In the order in which they were sent. */
  private readonly attempts: NodeAttempt[] = [];
  private waiting = 0;
  private refusals = 0;
  private isOver = false;
  private resolve!: (row: unknown) => void;
  private reject!: (error: Error) => void;

  constructor(
    private readonly shared: SharedState,
    readonly request: CqlRequest,
    private readonly plan: readonly CqlNode[],
  ) {
    super();
    this.hedgePolicy = shared.hedgePolicies.get(request.statement) as HedgePolicy;
    this.hedgeDelayMs = this.hedgePolicy.delayMs;
  }

  run(deadline: number): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
      this.deadline = deadline;
      this.shared.wheel.add(this, this.startedAt + this.hedgeDelayMs);
      const [node] = this.plan;
      if (node) this.sendTo(node);
      else this.giveUp();
    });
  }

  /** Hedges the request, as no node has answered for longer than usual. */
  override expire(): void {
    const { attempts, hedgePolicy, plan, request, shared } = this;
    // A coordinator forwards a write to one random node of each other datacenter. If that node hangs, the coordinator seems
    // slow, but may choose another one the next time.
    const node = this.nextNode() ?? (hedgePolicy.isGlobal ? plan[attempts.length % plan.length] : undefined);
    if (!node || this.isLate) return;
    this.hedgeDelayMs *= hedgePolicy.budget.backoff;
    shared.wheel.add(this, performance.now() + this.hedgeDelayMs);
    if (!hedgePolicy.takeToken()) return this.suspectSilentNode();
    shared.options.onHedge?.(request.statement);
    request.observer?.hedged(node.address);
    this.sendTo(node);
  }

  answered(attempt: NodeAttempt, row: unknown): void {
    if (this.isOver) return;
    this.end();
    const { hedgePolicy, request, shared } = this;
    shared.lastAnswerAt = performance.now();
    shared.lastAnswerFrom = attempt.node;
    shared.answeredSentAt = Math.max(shared.answeredSentAt, attempt.sentAt);
    // Attempts that met a slow node in another datacenter must not delay the hedges of later requests.
    const sentAt = hedgePolicy.isGlobal ? attempt.sentAt : this.startedAt;
    hedgePolicy.recordLatency(shared.lastAnswerAt - sentAt);
    request.observer?.answered(attempt.node.address);
    attempt.node.lastAnswerAt = shared.lastAnswerAt;
    attempt.node.health.recordSuccess();
    for (let i = 0; this.attempts[i] !== attempt; i++) this.recordFailure(this.attempts[i] as NodeAttempt);
    this.resolve(row);
  }

  failed(error: Error): void {
    if (this.isOver) return;
    this.waiting--;
    if (!isTimeout(error)) {
      if (!isRetryable(error)) return this.rejectWith(error);
      if (error instanceof errors.ResponseError) this.refusals++;
      if (this.refusals < MAX_REFUSALS && this.retry()) return;
    }
    if (this.waiting === 0) this.giveUp();
  }

  /** Retries without a token, because more requests may wait for the node than there are tokens. */
  nodeDeprioritized(attempt: NodeAttempt): void {
    if (this.isOver || attempt !== this.attempts.at(-1)) return;
    // A deprioritized node gets the retry only if no other attempt can still succeed.
    if (this.waiting === 1 || !this.nextNode()?.health.isDeprioritized) this.retry();
  }

  /** Returns the next untried node, and prefers a healthy one. The health of a node can change after the plan is made. */
  private nextNode(): CqlNode | undefined {
    const untried = this.plan.filter((node) => this.attempts.every((attempt) => attempt.node !== node));
    return untried.find(({ health }) => !health.isDeprioritized) ?? untried[0];
  }

  /** An attempt after the deadline would time out at once, and count against a healthy node and its connection. */
  private get isLate(): boolean {
    return performance.now() >= this.deadline;
  }

  /** Returns whether the request was sent to a further node. */
  private retry(): boolean {
    const node = this.nextNode();
    if (!node || this.isLate) return false;
    this.shared.options.onRetry?.();
    this.request.observer?.retried(node.address);
    this.sendTo(node);
    return true;
  }

  private sendTo(node: CqlNode): void {
    const attempt = new NodeAttempt(this, node);
    this.attempts.push(attempt);
    this.waiting++;
    node.execute(attempt);
  }

  private giveUp(): void {
    const { lastAnswerAt, lastAnswerFrom } = this.shared;
    for (const attempt of this.attempts) {
      // Without an answer from another node, the cluster or the network is slow, not the node.
      const isSlowAlone = lastAnswerAt > this.startedAt && lastAnswerFrom !== attempt.node;
      if (isSlowAlone && isTimeout(attempt.error)) this.recordFailure(attempt);
    }
    const failures = this.attempts.map(({ node, error }) => [node.address, error]);
    this.rejectWith(new errors.NoHostAvailableError(Object.fromEntries(failures)));
  }

  /** Records a failure without a hedge, when there are no tokens: the node is silent while other nodes answer later requests. */
  private suspectSilentNode(): void {
    const attempt = this.attempts.at(-1) as NodeAttempt;
    const hasHung =
      performance.now() - attempt.sentAt > SILENCE_MS && attempt.node.lastAnswerAt < attempt.sentAt;
    if (hasHung && this.shared.answeredSentAt > attempt.sentAt) this.recordFailure(attempt);
  }

  /** Records a failure that another node did not have. Lost connections and slow remote datacenters do not count. */
  private recordFailure({ node, error }: NodeAttempt): void {
    if (this.hedgePolicy.isGlobal) return;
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
    this.shared.wheel.remove(this);
  }
}

/** The request on one node. */
class NodeAttempt implements Attempt {
  readonly sentAt = performance.now();
  readonly request = this.execution.request;
  readonly deadline = this.execution.deadline;
  isRepeated = false;
  error: Error | undefined;

  constructor(
    private readonly execution: RequestExecution,
    readonly node: CqlNode,
  ) {}

  answered(row: unknown): void {
    this.execution.answered(this, row);
  }

  failed(error: Error): void {
    this.error = error;
    this.execution.failed(error);
  }

  nodeDeprioritized(): void {
    this.execution.nodeDeprioritized(this);
  }
}
