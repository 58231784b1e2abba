import { DatacenterDownError } from '../cassandra-errors.js';

const PROBE_INTERVAL_MS = 1_000;
/** Limits of the time for which the local datacenter is avoided after its outage. Cassandra keeps hints for three hours. */
const CATCH_UP_MS = { min: 60_000, max: 3 * 3_600_000 };

export interface FallbackOptions {
  /** Returns the datacenters that may get statements, the local one first. */
  datacenters(): readonly string[];
  /** Resolves if the datacenter executes a read at LOCAL_QUORUM. */
  probe(datacenter: string): Promise<unknown>;
  onChange(datacenter: string, reason: string): void;
}

/**
 * Chooses the datacenter whose nodes coordinate the statements (ADR 0025). If that datacenter is down, the next one that
 * answers takes its place. Nodes that return lack the writes of the outage until their hints arrive, and would report live
 * sessions as absent. The local datacenter is therefore used again only when it has answered for as long as it was down.
 */
export class DatacenterFallback {
  /** The datacenter in use, unless it is the local one. */
  remote: string | undefined;
  /** Times of `performance.now()`. */
  private leftAt = 0;
  private returnAt = 0;
  private timer: NodeJS.Timeout | undefined;
  private local: string | undefined;

  constructor(private readonly options: FallbackOptions) {}

  get current(): string {
    return this.remote ?? (this.local ??= this.options.datacenters()[0]!);
  }

  /** Runs a statement at LOCAL_QUORUM. If all datacenters are down, rejects with the error of the first one. */
  async execute<T>(executeIn: (datacenter: string) => Promise<T>): Promise<T> {
    const first = this.current;
    try {
      return await executeIn(first);
    } catch (error) {
      if (!(error instanceof DatacenterDownError)) throw error;
      for (const datacenter of this.options.datacenters().filter((each) => each !== first)) {
        try {
          const result = await executeIn(datacenter);
          // Another request may have changed the datacenter meanwhile.
          if (this.current === first) this.changeTo(datacenter, `${first}: ${error.reason}`);
          return result;
        } catch (next) {
          if (!(next instanceof DatacenterDownError)) throw next;
        }
      }
      throw error;
    }
  }

  close(): void {
    clearInterval(this.timer);
  }

  private changeTo(datacenter: string, reason: string): void {
    if (this.remote === undefined) {
      this.leftAt = performance.now();
      this.postponeReturn();
      this.timer = setInterval(() => void this.probe(), PROBE_INTERVAL_MS).unref();
    }
    this.remote = datacenter === this.local ? undefined : datacenter;
    if (this.remote === undefined) clearInterval(this.timer);
    this.options.onChange(datacenter, reason);
  }

  private async probe(): Promise<void> {
    try {
      await this.options.probe(this.local!);
    } catch {
      return this.postponeReturn();
    }
    if (this.remote !== undefined && performance.now() >= this.returnAt)
      this.changeTo(this.local!, 'its nodes have had time to receive their hints');
  }

  private postponeReturn(): void {
    const now = performance.now();
    this.returnAt = now + Math.min(Math.max(now - this.leftAt, CATCH_UP_MS.min), CATCH_UP_MS.max);
  }
}
