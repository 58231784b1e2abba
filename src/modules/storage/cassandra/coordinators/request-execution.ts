import { errors, type types } from 'cassandra-driver';
import { isRetryable } from '../cassandra-errors.js';
import type { BoundStatement, Statement } from '../statements.js';
import type { Coordinator } from './coordinator.js';
import type { HedgePolicy } from './hedge-policy.js';

/** Once this many nodes have refused a request, others would refuse it as well. */
const MAX_REFUSALS = 3;

export interface ExecutionOptions {
  /** Converts the error with which a request rejects. */
  convertError: (error: Error) => Error;
  onHedge?: (statement: Statement) => void;
  onRetry?: () => void;
}

/** A request that was sent to one node. */
export interface Attempt {
  readonly node: Coordinator;
  readonly sentAt: number;
  error?: Error;
}

interface PlannedRequest {
  readonly request: BoundStatement;
  /** A time of `performance.now()`. */
  readonly deadline: number;
  readonly plan: readonly Coordinator[];
  readonly hedgePolicy: HedgePolicy;
  /** Called with the node whose answer counts, and with the attempts that were sent before. */
  readonly onAnswer: (node: Coordinator, overtaken: readonly Attempt[]) => void;
}

/**
 * Sends a request to one node after the other until one answers. After an error, the next node follows at once. After a
 * delay without an answer, the next node gets the request as well (a hedge), and the first answer counts.
 */
export class RequestExecution {
  private hedgeDelayMs: number;
  /** In the order in which they were sent. */
  private readonly attempts: Attempt[] = [];
  private refusals = 0;
  private isOver = false;
  private timer: NodeJS.Timeout | undefined;
  private resolve!: (row: types.Row | undefined) => void;
  private reject!: (error: Error) => void;

  constructor(
    private readonly options: ExecutionOptions,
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
    // An earlier fault may have used up the tokens. A node that hangs must not fail requests while another one is responsive.
    const isFree = this.attempts.at(-1)!.node.hangs && node.isResponsive;
    // If the next node is hardly quicker, all are busy. Near their capacity, a few hedges would tip them into an overload.
    const isQuicker = node.lastAnswer.durationMs <= (performance.now() - this.attempts[0]!.sentAt) / 2;
    if (!isFree && !(isQuicker && hedgePolicy.takeToken())) return;
    this.options.onHedge?.(request.statement);
    request.observer?.hedged(node.address);
    this.sendTo(node);
  }

  private sendTo(node: Coordinator): void {
    const attempt: Attempt = { node, sentAt: performance.now() };
    this.attempts.push(attempt);
    node.execute(this.planned.request, this.planned.deadline).then(
      (row) => this.answered(attempt, row),
      (error: Error) => this.failed(attempt, error),
    );
  }

  private answered(attempt: Attempt, row: types.Row | undefined): void {
    if (this.isOver) return;
    this.end();
    const { hedgePolicy, request, onAnswer } = this.planned;
    hedgePolicy.recordLatency(performance.now() - attempt.sentAt);
    request.observer?.answered(attempt.node.address);
    onAnswer(attempt.node, this.attempts.slice(0, this.attempts.indexOf(attempt)));
    this.resolve(row);
  }

  private failed(attempt: Attempt, error: Error): void {
    if (this.isOver) return;
    attempt.error = error;
    if (!isRetryable(error)) return this.rejectWith(error);
    if (error instanceof errors.ResponseError) this.refusals++;
    const node = this.nextNode();
    if (node && this.refusals < MAX_REFUSALS && !this.isLate) this.retry(node);
    else if (this.attempts.every((each) => each.error)) this.giveUp();
  }

  private retry(node: Coordinator): void {
    this.options.onRetry?.();
    this.planned.request.observer?.retried(node.address);
    this.sendTo(node);
  }

  /** Returns the next untried node, and prefers a responsive one. A node can begin to hang after the plan is made. */
  private nextNode(): Coordinator | undefined {
    const untried = this.planned.plan.filter((node) => this.attempts.every((each) => each.node !== node));
    return untried.find((node) => node.isResponsive) ?? untried[0];
  }

  /** Timers fire late after a pause of this process. */
  private get isLate(): boolean {
    return performance.now() >= this.planned.deadline;
  }

  private timeOut(): void {
    for (const attempt of this.attempts) {
      const { address } = attempt.node;
      attempt.error ??= new errors.OperationTimedOutError('no answer', address);
    }
    this.giveUp();
  }

  private giveUp(): void {
    const failures = this.attempts.map(({ node, error }) => [node.address, error]);
    this.rejectWith(new errors.NoHostAvailableError(Object.fromEntries(failures)));
  }

  private rejectWith(error: Error): void {
    this.end();
    this.reject(this.options.convertError(error));
  }

  private end(): void {
    this.isOver = true;
    clearTimeout(this.timer);
  }
}
