import { DatacenterDownError } from '../cassandra-errors.js';

/** There is one probe a second, so the constants below, which count probes, are also times in seconds. */
const PROBE_INTERVAL_MS = 1_000;
/** The local datacenter is used again after it has answered at least this many probes in a row, unless the remote one fails. */
const MIN_ANSWERED = 60;
/** The limit of `backlog`. Cassandra keeps hints for three hours, so a longer outage leaves no more hints to wait for. */
const MAX_BACKLOG = 3 * 3_600;
/** A remote datacenter that is down is given up after so many failed probes in a row. */
const MAX_REMOTE_DOWN = 5;
/**
 * The same for other failures, such as timeouts. The fallback doubles the load of the remote datacenter, and a sudden overload
 * lasts up to 20 s (ADR 0021). A return at that time would replace errors with wrong answers.
 */
const MAX_REMOTE_FAILURES = 60;

export interface FallbackOptions {
  local(): string;
  /** Returns the other datacenters that may get statements. */
  remotes(): readonly string[];
  /** Resolves if the datacenter executes a read at LOCAL_QUORUM. */
  probe(datacenter: string): Promise<unknown>;
  onChange(datacenter: string, reason: string): void;
}

/**
 * Chooses the datacenter whose nodes coordinate the statements (ADR 0025). If the local one is down, the first remote one that
 * answers takes its place. Nodes that return lack the writes of the outage until their hints arrive, and would report live
 * sessions as absent. The local datacenter is therefore used again only when it has answered for as long as it was down.
 */
export class DatacenterFallback {
  /** The datacenter in use, unless it is the local one. */
  remote: string | undefined;
  /** Grows with each failed probe of the local datacenter, and shrinks with each answered one. */
  private backlog = 0;
  private answered = 0;
  private remoteFailures = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly options: FallbackOptions) {}

  get current(): string {
    return this.remote ?? this.options.local();
  }

  /** Runs a statement at LOCAL_QUORUM. If all datacenters are down, rejects with the error of the first one. */
  async execute<T>(executeIn: (datacenter: string) => Promise<T>): Promise<T> {
    const first = this.current;
    try {
      return await executeIn(first);
    } catch (error) {
      if (!(error instanceof DatacenterDownError)) throw error;
      const local = this.options.local();
      for (const datacenter of [...this.options.remotes(), local].filter((each) => each !== first)) {
        try {
          const result = await executeIn(datacenter);
          // Only the probes switch back to the local datacenter. Another request may have changed the datacenter meanwhile.
          if (datacenter !== local && this.current === first)
            this.leave(datacenter, `${first}: ${error.reason}`);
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

  private leave(datacenter: string, reason: string): void {
    if (this.remote === undefined) {
      this.backlog = this.answered = this.remoteFailures = 0;
      this.timer = setInterval(() => void this.probe(), PROBE_INTERVAL_MS).unref();
    }
    this.remote = datacenter;
    this.options.onChange(datacenter, reason);
  }

  private async probe(): Promise<void> {
    const [local, remote] = [this.options.local(), this.current];
    const probes = await Promise.allSettled([local, remote].map((each) => this.options.probe(each)));
    const [isLocalUp, isRemoteUp] = probes.map(({ status }) => status === 'fulfilled');
    this.backlog = Math.min(Math.max(this.backlog + (isLocalUp ? -1 : 1), 0), MAX_BACKLOG);
    this.answered = isLocalUp ? this.answered + 1 : 0;
    this.remoteFailures = isRemoteUp ? 0 : this.remoteFailures + 1;
    const hasCaughtUp = this.backlog === 0 && this.answered >= MIN_ANSWERED;
    const maxFailures = isDown(probes[1]) ? MAX_REMOTE_DOWN : MAX_REMOTE_FAILURES;
    const isRemoteLost = isLocalUp && this.remoteFailures >= maxFailures;
    if (this.remote === undefined || !(hasCaughtUp || isRemoteLost)) return;
    this.remote = undefined;
    this.close();
    this.options.onChange(local, hasCaughtUp ? 'its nodes have had time for their hints' : `${remote} fails`);
  }
}

function isDown(probe?: PromiseSettledResult<unknown>): boolean {
  return probe?.status === 'rejected' && probe.reason instanceof DatacenterDownError;
}
