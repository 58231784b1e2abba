const MAX_FAILURES = 5;
/** Each success cancels this share of a failure. */
const FAILURES_PER_SUCCESS = 0.25;
/** The node recovers after this many successful probes in a row. */
const PROBES = 3;
const PROBE_INTERVAL_MS = 1_000;

export interface NodeHealthOptions {
  /** Resolves if the node executes a request. Has to settle within a second. */
  probe(): Promise<unknown>;
  onChange(isDeprioritized: boolean, reason: string): void;
}

/** Deprioritizes a node after repeated failures, and restores it after successful probes. */
export class NodeHealth {
  private failures = 0;
  private successfulProbes = 0;
  private probeTimer: NodeJS.Timeout | undefined;
  private isClosed = false;

  constructor(private readonly options: NodeHealthOptions) {}

  get isDeprioritized(): boolean {
    return this.probeTimer !== undefined;
  }

  recordSuccess(): void {
    this.failures = Math.max(this.failures - FAILURES_PER_SUCCESS, 0);
  }

  recordFailure(reason: string): void {
    if (this.isDeprioritized || this.isClosed || ++this.failures < MAX_FAILURES) return;
    this.failures = this.successfulProbes = 0;
    this.probeTimer = setInterval(() => void this.probe(), PROBE_INTERVAL_MS).unref();
    this.options.onChange(true, reason);
  }

  close(): void {
    this.isClosed = true;
    clearInterval(this.probeTimer);
  }

  private async probe(): Promise<void> {
    const [{ status }] = await Promise.allSettled([this.options.probe()]);
    this.successfulProbes = status === 'fulfilled' ? this.successfulProbes + 1 : 0;
    if (this.successfulProbes !== PROBES) return;
    clearInterval(this.probeTimer);
    this.probeTimer = undefined;
    this.options.onChange(false, `${PROBES} probes succeeded`);
  }
}
