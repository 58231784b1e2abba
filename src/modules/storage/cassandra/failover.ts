import { describeProbeError, StorageError } from '../storage-error.js';
import { DatacenterDownError, isMissingGrant } from './cassandra-errors.js';

/** The interval of the probes, and their time limit. The constants that count probes are therefore also times in seconds. */
const PROBE_MS = 1_000;
/** The time limit while all local nodes are slow, and may still replicate. It would miss short cuts on a quiet day. */
const BUSY_PROBE_MS = 2_000;
/** Replication counts as failing after so many failed probes in a row. Single ones also fail when one node dies. */
const MAX_FAILED_PROBES = 3;
/** The limits of the backlog after an outage. Second reads cover the hints that take longer. */
const BACKLOG_SECONDS = { min: 5, max: 600 };
/** Local nodes that answer while replication fails may get no hints, so a second counts only this much towards their return. */
const UNREPLICATED_SECOND = 0.1;
/**
 * Catching up lasts at least this long and for so many confirmed reads, because clients may return long after an outage. With the second
 * reads that are still running at its end, a new process slows fewer than 100 reads.
 */
const CATCH_UP = { ms: 60_000, reads: 80 };
/**
 * After this wait, another datacenter may get a statement too. That leaves it more than half of the time of a request, and comes before
 * the last live node of three ends the silence with a WriteTimeout, after 2 s.
 */
const PATIENCE_MS = 1_000;
/** How often a waiting statement checks whether another datacenter should get it too. */
const CHECK_MS = 100;

export const FAILOVER_STATES = ['local', 'isolated', 'catching_up', 'remote'] as const;
export type FailoverState = (typeof FAILOVER_STATES)[number];

/** The deadlines are times of `performance.now()`. */
export interface FailoverOptions {
  local(): string;
  /** Returns the other datacenters that may get statements, or nothing before the first connection. */
  remotes(): readonly string[] | undefined;
  /** Returns whether all local nodes are silent, or enough of them to leave some rows without a quorum. */
  areLocalNodesSilent(forMs: number): boolean;
  /** Returns whether a node of the datacenter in use answers quickly. */
  hasResponsiveNode(): boolean;
  /** Resolves if the local nodes execute reads at LOCAL_QUORUM. */
  probeLocalNodes(deadline: number): Promise<unknown>;
  /** Resolves if the local nodes execute a write at EACH_QUORUM. */
  probeReplication(deadline: number): Promise<unknown>;
  onChange(state: FailoverState, reason: string): void;
}

type ExecuteIn<T> = (datacenter: string) => Promise<T>;

interface Answer<T> {
  readonly result: T;
  readonly datacenter: string;
  /** Why the first datacenter was passed over. */
  readonly reason?: string;
}

/**
 * Decides which datacenter executes the statements, and when reads are confirmed (ADR 0025). The states:
 * - `local`: the local nodes serve.
 * - `isolated`: the local nodes serve, but replication between the datacenters fails.
 * - `catching_up`: the local nodes serve, and may lack writes. A new process does not know the past, so it starts here.
 * - `remote`: the local nodes were down or silent, and another datacenter serves.
 */
export class Failover {
  state: FailoverState = 'catching_up';
  /** The datacenter in use, in the state `remote`. */
  remote: string | undefined;
  /** Estimates how long the hints of an outage still need: as long as the outage has lasted. */
  private backlogSeconds = 0;
  private catchUp = { until: 0, readsLeft: CATCH_UP.reads };
  private failedProbes = 0;
  private readonly timer = setInterval(() => void this.probe(), PROBE_MS).unref();

  constructor(private readonly options: FailoverOptions) {}

  get current(): string {
    return this.remote ?? this.options.local();
  }

  get confirmsReads(): boolean {
    return this.state === 'catching_up' && Boolean(this.options.remotes()?.length);
  }

  /**
   * Runs an idempotent statement at LOCAL_QUORUM in the datacenter in use, and in the others if that one fails or takes too long. The
   * datacenter that answers first stays in use. If none answers, rejects with the error of the last one that is not down.
   */
  async execute<T>(executeIn: ExecuteIn<T>): Promise<T> {
    const first = this.current;
    const { result, datacenter, reason } = await this.ask(executeIn, [first]);
    // Another statement may have changed the datacenter meanwhile.
    if (datacenter !== first && this.current === first) this.use(datacenter, `${first}: ${reason}`);
    return result;
  }

  /** Counts a second read that has found no missed write. */
  recordConfirmedRead(): void {
    this.catchUp.readsLeft--;
    this.endCatchUpIfDue();
  }

  recordMissedWrite(): void {
    if (this.state === 'local' || this.state === 'catching_up')
      this.startCatchUp('the local nodes lack a write');
  }

  close(): void {
    clearInterval(this.timer);
  }

  /** Sends the statement to the last datacenter of `asked`, and to the next one if that one fails or takes too long. */
  private ask<T>(executeIn: ExecuteIn<T>, asked: readonly string[]): Promise<Answer<T>> {
    const datacenter = asked.at(-1)!;
    const sentAt = performance.now();
    let timer: NodeJS.Timeout | undefined;
    let next: Promise<Answer<T>> | undefined;
    return new Promise<Answer<T>>((resolve, reject) => {
      const askNext = async (reason: string): Promise<void> =>
        resolve({ ...(await (next ??= this.askNext(executeIn, asked))), reason });
      const onError = (error: Error): void => {
        if (!this.isWorthAskingNext(asked, error)) return reject(error);
        askNext(error.message).catch((other: Error) =>
          reject(other instanceof DatacenterDownError ? error : other),
        );
      };
      timer = setInterval(() => {
        if (this.takesTooLong(asked, sentAt)) askNext('no answer for a second').catch(() => undefined);
      }, CHECK_MS);
      executeIn(datacenter).then((result) => resolve({ result, datacenter }), onError);
    }).finally(() => clearInterval(timer));
  }

  private async askNext<T>(executeIn: ExecuteIn<T>, asked: readonly string[]): Promise<Answer<T>> {
    const all = [this.options.local(), ...(this.options.remotes() ?? [])];
    const next = all.find((datacenter) => !asked.includes(datacenter));
    if (next === undefined) throw new DatacenterDownError('no other datacenter is left', undefined);
    return this.ask(executeIn, [...asked, next]);
  }

  /** Slow local nodes are overloaded, and their load would overwhelm another datacenter too. Only silence counts for them. */
  private takesTooLong(asked: readonly string[], sentAt: number): boolean {
    if (!asked.includes(this.current)) return true;
    if (performance.now() - sentAt < PATIENCE_MS) return false;
    if (!this.isOnlyLocal(asked)) return true;
    // Silence may be only a pause, which is not worth the wrong answers of a datacenter that lacks writes.
    return this.backlogSeconds <= 0 && this.options.areLocalNodesSilent(PATIENCE_MS);
  }

  /** Every failure of a remote datacenter counts, so that it cannot fail a request which the local nodes would answer. */
  private isWorthAskingNext(asked: readonly string[], error: Error): error is StorageError {
    return error instanceof (this.isOnlyLocal(asked) ? DatacenterDownError : StorageError);
  }

  private isOnlyLocal(asked: readonly string[]): boolean {
    return asked.length === 1 && asked[0] === this.options.local();
  }

  private async probe(): Promise<void> {
    const { options, remote } = this;
    const remotes = options.remotes();
    if (!remotes) return;
    if (remotes.length === 0) return this.enter('local', 'there is no other datacenter');
    const deadline = performance.now() + (remote || options.hasResponsiveNode() ? PROBE_MS : BUSY_PROBE_MS);
    const [failure, localFailure] = await Promise.all([
      failureOf(options.probeReplication(deadline)),
      remote && failureOf(options.probeLocalNodes(deadline)),
    ]);
    if (this.remote !== remote) return;
    // The coordinator checks permissions before it asks any replica, so its refusal says nothing about replication.
    if (!remote && isMissingGrant(failure?.cause)) return;
    this.failedProbes = failure ? this.failedProbes + 1 : 0;
    if (remote) this.afterProbeInFallback(!localFailure, !failure);
    else this.afterProbe(failure);
  }

  private afterProbe(failure: Error | undefined): void {
    if (this.failedProbes >= MAX_FAILED_PROBES) {
      this.growBacklog();
      this.enter('isolated', `writes at EACH_QUORUM fail: ${describeProbeError(failure)}`);
    } else {
      this.backlogSeconds = Math.max(this.backlogSeconds - 1, 0);
      if (this.state === 'isolated') this.startCatchUp('writes at EACH_QUORUM succeed again');
      this.endCatchUpIfDue();
    }
  }

  private afterProbeInFallback(isLocalUp: boolean, replicates: boolean): void {
    if (!isLocalUp) return this.growBacklog();
    this.backlogSeconds -= replicates ? 1 : UNREPLICATED_SECOND;
    if (this.backlogSeconds <= 0) this.startCatchUp('the local nodes have had time for their hints');
    // Slow statements keep the concurrency limit low, which rejects requests that the local nodes would answer.
    else if (!this.options.hasResponsiveNode()) this.startCatchUp(`${this.remote}: all nodes are slow`);
  }

  private growBacklog(): void {
    this.backlogSeconds = Math.min(
      Math.max(this.backlogSeconds + 1, BACKLOG_SECONDS.min),
      BACKLOG_SECONDS.max,
    );
  }

  private use(datacenter: string, reason: string): void {
    if (datacenter === this.options.local()) return this.startCatchUp(reason);
    if (!this.remote) this.backlogSeconds = BACKLOG_SECONDS.min;
    this.enter('remote', reason, datacenter);
  }

  private startCatchUp(reason: string): void {
    this.catchUp = { until: performance.now() + CATCH_UP.ms, readsLeft: CATCH_UP.reads };
    this.enter('catching_up', reason);
  }

  private endCatchUpIfDue(): void {
    const { until, readsLeft } = this.catchUp;
    // The states `isolated` and `remote` always have a backlog.
    if (readsLeft <= 0 && performance.now() >= until && this.backlogSeconds <= 0)
      this.enter('local', 'second reads find no missed writes');
  }

  private enter(state: FailoverState, reason: string, remote?: string): void {
    if (state === this.state && remote === this.remote) return;
    this.state = state;
    this.remote = remote;
    this.options.onChange(state, reason);
  }
}

/** Resolves with the error if the probe fails. */
function failureOf(probe: Promise<unknown>): Promise<Error | undefined> {
  return probe.then(
    () => undefined,
    (error: Error) => error,
  );
}
