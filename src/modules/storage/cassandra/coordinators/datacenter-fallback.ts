import { DatacenterDownError } from '../cassandra-errors.js';
import { Backlog } from './backlog.js';
import { SilenceDetector, type SilenceOptions } from './silence-detector.js';

/** There is one probe a second, so the constants below, which count probes, are also times in seconds. */
const PROBE_INTERVAL_MS = 1_000;
/** A remote datacenter that is down is given up after so many failed probes in a row. */
const MAX_REMOTE_DOWN = 5;
/**
 * The same for other failures, such as timeouts. The fallback doubles the load of the remote datacenter, and a sudden overload
 * lasts up to 20 s (ADR 0021). A return at that time would replace errors with wrong answers.
 */
const MAX_REMOTE_FAILURES = 60;
/** The end of a fallback is an estimate, so the local nodes are in doubt for this much longer. */
const DOUBT_MS = 60_000;

export interface FallbackOptions extends SilenceOptions {
  local(): string;
  /** Returns the other datacenters that may get statements. */
  remotes(): readonly string[];
  /** Returns how many nodes of the datacenter are connected and answer. */
  countNodes(datacenter: string): number;
  /** Resolves if the datacenter executes a read at LOCAL_QUORUM. */
  probe(datacenter: string): Promise<unknown>;
  /** Resolves if the datacenter executes a write at EACH_QUORUM, which also needs the network between the datacenters. */
  probeReplication(datacenter: string): Promise<unknown>;
  onChange(datacenter: string, reason: string): void;
}

type ExecuteIn<T> = (datacenter: string) => Promise<T>;

/**
 * Chooses the datacenter whose nodes coordinate the statements (ADR 0025). If the local one is down or silent, the first remote
 * one that answers takes its place, until the local one has caught up.
 */
export class DatacenterFallback {
  /** The datacenter in use, unless it is the local one. */
  remote: string | undefined;
  private localBacklog = new Backlog();
  /** By remote datacenter: its backlog, and how many nodes it had at the last probe. */
  private readonly remoteStates = new Map<string, { backlog: Backlog; nodes: number }>();
  private remoteFailures = 0;
  /** When the last fallback ended, by `performance.now()`. */
  private returnedAt = -Infinity;
  private readonly silence: SilenceDetector;
  private readonly timer = setInterval(() => this.probeAll(), PROBE_INTERVAL_MS).unref();

  constructor(private readonly options: FallbackOptions) {
    this.silence = new SilenceDetector(options);
  }

  get current(): string {
    return this.remote ?? this.options.local();
  }

  /** While replication fails, both sides miss writes. So the local nodes are in doubt whenever the remote ones are. */
  get mayBeBehind(): boolean {
    return performance.now() - this.returnedAt < DOUBT_MS || this.caughtUpRemotes().length === 0;
  }

  /** Each probe involves all datacenters, so one that succeeds is enough. A new process does not wait for its first probe. */
  get isReplicating(): boolean {
    const answers = (datacenter: string) => !this.remoteStates.get(datacenter)?.backlog.isGrowing;
    return this.remote === undefined && this.options.remotes().some(answers);
  }

  /** Returns the remote datacenters that silence may lead to. Silence may be only a pause, which is not worth a wrong answer. */
  caughtUpRemotes(): string[] {
    return this.options.remotes().filter((datacenter) => {
      const state = this.remoteStates.get(datacenter);
      return state?.backlog.hasCaughtUp && this.options.countNodes(datacenter) >= state.nodes;
    });
  }

  /** Runs an idempotent statement at LOCAL_QUORUM. If all datacenters are down, rejects with the error of the first one. */
  async execute<T>(executeIn: ExecuteIn<T>): Promise<T> {
    const first = this.current;
    const watchesSilence = this.remote === undefined && this.remoteStates.size > 0;
    try {
      return await (watchesSilence ? this.executeLocally(executeIn) : executeIn(first));
    } catch (error) {
      if (!(error instanceof DatacenterDownError)) throw error;
      const local = this.options.local();
      const others = [...this.options.remotes(), local].filter((each) => each !== first);
      const answer = await firstAnswer(others, executeIn);
      if (!answer) throw error;
      // Only the probes switch back to the local datacenter.
      if (answer.datacenter !== local) this.fallBack({ from: first, to: answer.datacenter }, error.reason);
      return answer.result;
    }
  }

  close(): void {
    clearInterval(this.timer);
  }

  /** If the local nodes are silent, sends the statement to a remote datacenter too. The first answer counts, except a remote error. */
  private async executeLocally<T>(executeIn: ExecuteIn<T>): Promise<T> {
    const local = this.options.local();
    let onSilence!: () => void;
    const { datacenter, result } = await new Promise<Answer<T>>((resolve, reject) => {
      onSilence = () => {
        firstAnswer(this.remote ? [this.remote] : this.caughtUpRemotes(), executeIn).then(
          (answer) => answer && resolve(answer),
          () => undefined,
        );
      };
      this.silence.watch(onSilence);
      executeIn(local).then((result) => resolve({ datacenter: local, result }), reject);
    }).finally(() => this.silence.unwatch(onSilence));
    if (datacenter !== local)
      this.fallBack({ from: local, to: datacenter }, 'no node has answered for a second');
    return result;
  }

  private fallBack({ from, to }: { from: string; to: string }, reason: string): void {
    // Another request may have changed the datacenter meanwhile.
    if (this.current !== from) return;
    if (this.remote === undefined) this.localBacklog = new Backlog();
    this.remoteFailures = 0;
    this.remote = to;
    this.options.onChange(to, `${from}: ${reason}`);
    this.silence.notifyAll();
  }

  private probeAll(): void {
    const { options, remote } = this;
    // The datacenter in use may have lost its replicas or left the cluster.
    for (const datacenter of new Set(options.remotes().concat(remote ?? []))) {
      // Replication fails while the local datacenter is down, which says nothing about the remote one.
      const probe = remote ? options.probe(datacenter) : options.probeReplication(datacenter);
      void this.updateBacklog(datacenter, probe);
      if (datacenter === remote) void this.probeForReturn(remote, probe);
    }
  }

  private async updateBacklog(datacenter: string, probe: Promise<unknown>): Promise<void> {
    const { options, remote } = this;
    const nodes = options.countNodes(datacenter);
    const { backlog, nodes: before } = this.remoteStates.get(datacenter) ?? { backlog: new Backlog(), nodes };
    this.remoteStates.set(datacenter, { backlog, nodes });
    // One node forwards each write to the others of its datacenter. Until its death is noticed, those writes arrive only as hints.
    if (nodes < before) backlog.recordProbe(false);
    const [{ status }] = await Promise.allSettled([probe]);
    if (this.remote === remote && nodes >= before) backlog.recordProbe(status === 'fulfilled');
  }

  private async probeForReturn(remote: string, probe: Promise<unknown>): Promise<void> {
    const local = this.options.local();
    const [localProbe, remoteProbe] = await Promise.allSettled([this.options.probe(local), probe]);
    if (this.remote !== remote) return;
    const isLocalUp = localProbe.status === 'fulfilled';
    this.localBacklog.recordProbe(isLocalUp);
    this.remoteFailures = remoteProbe.status === 'fulfilled' ? 0 : this.remoteFailures + 1;
    const { hasCaughtUp } = this.localBacklog;
    const isRemoteLost = this.remoteFailures >= (isDown(remoteProbe) ? MAX_REMOTE_DOWN : MAX_REMOTE_FAILURES);
    if (!hasCaughtUp && !(isLocalUp && isRemoteLost)) return;
    this.remote = undefined;
    this.returnedAt = performance.now();
    this.options.onChange(local, hasCaughtUp ? 'its nodes have had time for their hints' : `${remote} fails`);
  }
}

interface Answer<T> {
  datacenter: string;
  result: T;
}

/** Tries one datacenter after the other while they are down. Resolves with nothing if all are. */
async function firstAnswer<T>(
  datacenters: string[],
  executeIn: ExecuteIn<T>,
): Promise<Answer<T> | undefined> {
  for (const datacenter of datacenters) {
    try {
      return { datacenter, result: await executeIn(datacenter) };
    } catch (error) {
      if (!(error instanceof DatacenterDownError)) throw error;
    }
  }
  return undefined;
}

function isDown(probe: PromiseSettledResult<unknown>): boolean {
  return probe.status === 'rejected' && probe.reason instanceof DatacenterDownError;
}
