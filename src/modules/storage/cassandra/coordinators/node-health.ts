/**
 * The score at which a node is deprioritized. It is above 1, because a healthy node is sometimes slow too.
 */
const MAX_FAILURE_SCORE = 5;
/**
 * How much a success lowers the score. With 0.25, the score grows if more than a fifth of the requests fail.
 */
const SUCCESS_CREDIT = 0.25;
/** How many recovery reads in a row have to succeed before a deprioritized node recovers. */
const READS_TO_RECOVER = 3;
/** The interval between the recovery reads of a deprioritized node. Other nodes get none. */
const READ_INTERVAL_MS = 1_000;

export interface NodeHealthOptions {
  /** Resolves if the node executes a read. Has to settle within a second, so that reads do not overlap. */
  sendRecoveryRead(): Promise<unknown>;
  onChange(isDeprioritized: boolean, reason: string): void;
}

/**
 * Decides whether a node is deprioritized, that is, tried only after the other nodes. A node can stay
 * connected while it hangs or refuses requests, and each request that tries it first then needs a hedge or a
 * retry.
 *
 * Each failure adds 1 to a score, and each success subtracts `SUCCESS_CREDIT`, down to 0. At
 * `MAX_FAILURE_SCORE`, the node is deprioritized. It then gets few requests, so recovery reads test it
 * instead. Only successful recovery reads restore it, with a score of 0; requests do not count meanwhile. A
 * deprioritized node is never excluded: it still serves if the others fail.
 * Source: docs/change/failover.md#hedging.
 */
export class NodeHealth {
  private failureScore = 0;
  private successfulReads = 0;
  private recoveryTimer: NodeJS.Timeout | undefined;
  private isClosed = false;

  constructor(private readonly options: NodeHealthOptions) {}

  get isDeprioritized(): boolean {
    return this.recoveryTimer !== undefined;
  }

  recordSuccess(): void {
    this.failureScore = Math.max(this.failureScore - SUCCESS_CREDIT, 0);
  }

  /**
   * Records that the node has refused, or not yet answered, a request with which another node has succeeded.
   * `reason` may be logged, so it must not contain a session key.
   */
  recordFailure(reason: string): void {
    if (this.isDeprioritized || this.isClosed || ++this.failureScore < MAX_FAILURE_SCORE) return;
    this.failureScore = this.successfulReads = 0;
    this.recoveryTimer = setInterval(() => void this.testRecovery(), READ_INTERVAL_MS).unref();
    this.options.onChange(true, reason);
  }

  /** Stops the recovery reads for good, when the node has left the cluster or the driver is closed. */
  close(): void {
    this.isClosed = true;
    clearInterval(this.recoveryTimer);
  }

  private async testRecovery(): Promise<void> {
    const [{ status }] = await Promise.allSettled([this.options.sendRecoveryRead()]);
    this.successfulReads = status === 'fulfilled' ? this.successfulReads + 1 : 0;
    if (this.successfulReads !== READS_TO_RECOVER) return;
    clearInterval(this.recoveryTimer);
    this.recoveryTimer = undefined;
    this.options.onChange(false, `${READS_TO_RECOVER} recovery reads succeeded`);
  }
}
