/**
 * The score at which a node is deprioritized. It is above 1, because a healthy node is sometimes slow too.
 */
const MAX_FAILURE_SCORE = 5;
/**
 * How much a success lowers the score. With 0.25, the score grows if more than a fifth of the requests fail.
 */
const SUCCESS_CREDIT = 0.25;
/** How many probes in a row have to succeed before a deprioritized node recovers. */
const PROBES_TO_RECOVER = 3;
/** The interval between the probes of a deprioritized node. Other nodes are not probed. */
const PROBE_INTERVAL_MS = 1_000;

export interface NodeHealthOptions {
  /**
   * Resolves if the node executes a request. Has to settle within a second, so that probes do not overlap.
   */
  probe(): Promise<unknown>;
  onChange(isDeprioritized: boolean, reason: string): void;
}

/**
 * Decides whether a node is deprioritized, that is, tried only after the other nodes. A node can stay
 * connected while it hangs or refuses requests, and each request that tries it first then needs a hedge or a
 * retry.
 *
 * Each failure adds 1 to a score, and each success subtracts `SUCCESS_CREDIT`, down to 0. At
 * `MAX_FAILURE_SCORE`, the node is deprioritized. It then gets few requests, so probes test it instead. Only
 * successful probes restore it, with a score of 0; requests do not count meanwhile. A deprioritized node is
 * never excluded: it still serves if the others fail. Source: ADR 0007.
 */
export class NodeHealth {
  private failureScore = 0;
  private successfulProbes = 0;
  private probeTimer: NodeJS.Timeout | undefined;
  private isClosed = false;

  constructor(private readonly options: NodeHealthOptions) {}

  get isDeprioritized(): boolean {
    return this.probeTimer !== undefined;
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
    this.failureScore = this.successfulProbes = 0;
    this.probeTimer = setInterval(() => void this.probe(), PROBE_INTERVAL_MS).unref();
    this.options.onChange(true, reason);
  }

  /** Stops the probes for good, when the node has left the cluster or the driver is closed. */
  close(): void {
    this.isClosed = true;
    clearInterval(this.probeTimer);
  }

  private async probe(): Promise<void> {
    const [{ status }] = await Promise.allSettled([this.options.probe()]);
    this.successfulProbes = status === 'fulfilled' ? this.successfulProbes + 1 : 0;
    if (this.successfulProbes !== PROBES_TO_RECOVER) return;
    clearInterval(this.probeTimer);
    this.probeTimer = undefined;
    this.options.onChange(false, `${PROBES_TO_RECOVER} probes succeeded`);
  }
}
