const MAX_FAILURES = 5;
/** Each success cancels this share of a failure. */
const FAILURES_PER_SUCCESS = 0.25;
const FIRST_PROBE_MS = 200;
/** The interval after a failed probe doubles, because the probes of all processes add to the load of an overloaded node. */
const PROBE_RETRY_MS = 1_000;
const MAX_PROBE_RETRY_MS = 4_000;
/** The node recovers after this many successful probes in a row. */
const PROBES = 3;
const PROBE_INTERVAL_MS = 200;
/**
 * A node that is deprioritized again this soon after its recovery answers probes, but fails real requests. The wait for its first
 * probe then grows each time.
 */
const RELAPSE_MS = 3_000;
const MAX_FIRST_PROBE_MS = 30_000;

export interface NodeHealthOptions {
  /** Resolves if the node executes a request. */
  probe(): Promise<unknown>;
  /** Returns whether no other node could take the requests. */
  isLastNode(): boolean;
  onChange(isDeprioritized: boolean, reason: string): void;
}

/**
 * Deprioritizes a node after repeated failures, and restores it after successful probes. A failure is recorded only where
 * another node succeeded with the same request, so a problem of the whole cluster deprioritizes no node.
 */
export class NodeHealth {
  isDeprioritized = false;
  private failures = 0;
  private firstProbeMs = FIRST_PROBE_MS;
  private retryMs = 0;
  private recoveredAt = -Infinity;
  private timer: NodeJS.Timeout | undefined;
  private isClosed = false;

  constructor(private readonly options: NodeHealthOptions) {}

  recordSuccess(): void {
    if (this.failures > 0) this.failures = Math.max(this.failures - FAILURES_PER_SUCCESS, 0);
  }

  recordFailure(reason: string): void {
    if (this.isDeprioritized || this.isClosed) return;
    this.failures = Math.min(this.failures + 1, MAX_FAILURES);
    if (this.failures < MAX_FAILURES || this.options.isLastNode()) return;
    const isRelapse = performance.now() - this.recoveredAt < RELAPSE_MS;
    this.firstProbeMs = isRelapse
      ? Math.min(Math.max(this.firstProbeMs * 2, PROBE_RETRY_MS), MAX_FIRST_PROBE_MS)
      : FIRST_PROBE_MS;
    this.retryMs = 0;
    this.isDeprioritized = true;
    this.options.onChange(true, reason);
    this.probeIn(this.firstProbeMs, PROBES);
  }

  close(): void {
    this.isClosed = true;
    clearTimeout(this.timer);
  }

  private probeIn(ms: number, probes: number): void {
    this.timer = setTimeout(() => void this.probe(probes), ms).unref();
  }

  private async probe(probes: number): Promise<void> {
    const hasSucceeded = await this.options.probe().then(
      () => true,
      () => false,
    );
    if (this.isClosed) return;
    if (!hasSucceeded) {
      this.retryMs = Math.min(this.retryMs * 2 || PROBE_RETRY_MS, MAX_PROBE_RETRY_MS);
      return this.probeIn(this.retryMs, PROBES);
    }
    if (probes > 1) return this.probeIn(PROBE_INTERVAL_MS, probes - 1);
    this.isDeprioritized = false;
    this.failures = 0;
    this.recoveredAt = performance.now();
    this.options.onChange(false, `${PROBES} probes succeeded`);
  }
}
