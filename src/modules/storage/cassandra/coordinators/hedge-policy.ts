import { types } from 'cassandra-driver';
import type { Statement } from '../statements.js';

/** Percentage of answers that are slower than the hedge delay. */
const SLOW_PERCENT = 2;
/**
 * The limits of the hedge delay. The minimum is longer than a pause of a garbage collector. The maximum keeps the delay short
 * after an outage, while the slow answers from that outage still count in the percentile.
 */
const DELAY_MS = { min: 10, max: 250 };
/** Answers between two calculations of the delay, and the weight that earlier answers then keep. */
const ANSWERS_PER_CALCULATION = 100;
const DECAY = 0.5;

/** Latencies are counted in buckets, each a fifth longer than the one before. The last ends beyond every deadline. */
const BUCKETS = 80;
const BUCKETS_PER_DOUBLING = 4;
const SHORTEST_MS = 2 ** -4;

/**
 * `firstDelayMs` is the hedge delay until there are enough answers to calculate one. Each answer in time adds tokens, and a hedge
 * costs one, so at most 4 % of local requests are hedged. The saved tokens suffice to notice a node that hangs. Each hedge of a
 * request comes later than the one before by the factor `backoff`.
 *
 * Deletes that wait for every datacenter are rare and may need several hedges, see `RequestExecution.hedge`. Reads in every
 * datacenter can be many, so they have the local budget.
 */
const BUDGETS = {
  local: { firstDelayMs: 50, tokensPerAnswer: 0.04, maxTokens: 10, backoff: 1.5 },
  global: { firstDelayMs: 100, tokensPerAnswer: 1, maxTokens: 30, backoff: 1.1 },
};

/**
 * Decides when, and how often, the requests of one statement are hedged, that is sent to a second node while the first is
 * slow (Dean and Barroso, "The Tail at Scale", 2013). The delay follows the latency of the statement. The budget keeps
 * hedges few, and allows none once every node is slow, so that an overloaded cluster does not get more requests.
 */
export class HedgePolicy {
  /** In milliseconds. */
  delayMs: number;
  /** Whether nodes of every datacenter have to acknowledge the statement. */
  readonly isGlobal: boolean;
  readonly budget: (typeof BUDGETS)['local'];
  private tokens: number;
  private readonly buckets = new Float64Array(BUCKETS);
  private answers = 0;

  constructor({ consistency, columns }: Pick<Statement, 'consistency' | 'columns'>) {
    this.isGlobal = consistency === types.consistencies.eachQuorum;
    this.budget = this.isGlobal && !columns ? BUDGETS.global : BUDGETS.local;
    this.delayMs = this.budget.firstDelayMs;
    this.tokens = this.budget.maxTokens;
  }

  recordLatency(ms: number): void {
    if (ms <= this.delayMs)
      this.tokens = Math.min(this.tokens + this.budget.tokensPerAnswer, this.budget.maxTokens);
    const bucket = Math.floor(BUCKETS_PER_DOUBLING * Math.log2(ms / SHORTEST_MS));
    (this.buckets[Math.min(Math.max(bucket, 0), BUCKETS - 1)] as number)++;
    if (++this.answers % ANSWERS_PER_CALCULATION === 0) this.calculateDelay();
  }

  /** Returns whether a hedge is allowed. */
  takeToken(): boolean {
    if (this.tokens < 1) return false;
    this.tokens--;
    return true;
  }

  private calculateDelay(): void {
    let slower = (this.buckets.reduce((sum, count) => sum + count, 0) * SLOW_PERCENT) / 100;
    let bucket = BUCKETS - 1;
    while (bucket > 0 && (slower -= this.buckets[bucket] as number) >= 0) bucket--;
    const percentileMs = SHORTEST_MS * 2 ** ((bucket + 1) / BUCKETS_PER_DOUBLING);
    this.delayMs = Math.min(Math.max(percentileMs, DELAY_MS.min), DELAY_MS.max);
    for (let i = 0; i < BUCKETS; i++) (this.buckets[i] as number) *= DECAY;
  }
}
