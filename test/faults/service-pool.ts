import { type FailoverState, failoverState } from '../harness/cassandra/failover-state.js';
import { patiently } from '../harness/poll.js';
import { KaskProcess } from '../harness/service/kask.js';
import type { LogLine } from '../harness/service/service.js';
import { readiness, untilReady } from '../harness/service/readiness.js';

const PROBE_INTERVAL_MS = 200;
/** Longer than a probe needs to see that a process is shutting down. */
const SHUTDOWN_DELAY_MS = 2_000;

/** The processes of the service in one datacenter, behind a load balancer that follows their readiness. */
export class ServicePool {
  readonly processes: KaskProcess[] = [];
  private readonly stopped: KaskProcess[] = [];
  private readonly ready = new Set<KaskProcess>();
  private readonly timer = setInterval(() => void this.probe(), PROBE_INTERVAL_MS);
  private requests = 0;

  constructor(
    private readonly settings: () => Record<string, unknown>,
    private readonly under?: string[],
  ) {}

  async start(): Promise<KaskProcess> {
    const settings = { ...this.settings(), shutdown_delay_ms: SHUTDOWN_DELAY_MS };
    const kask = await KaskProcess.start(settings, { under: this.under });
    this.processes.push(kask);
    return kask;
  }

  /**
   * Shuts a process down as a rolling update does. Node.js warns of leaked event listeners on standard error.
   */
  async stop(kask: KaskProcess): Promise<void> {
    expect([await kask.stop(), kask.stderr]).toEqual([0, '']);
    this.processes.splice(this.processes.indexOf(kask), 1);
    this.stopped.push(kask);
    this.ready.delete(kask);
  }

  /** Ends all processes as a power failure does. Only their recorded deletes stay pending. */
  async crash(): Promise<void> {
    const crashed = this.processes.splice(0);
    this.stopped.push(...crashed);
    this.ready.clear();
    await Promise.all(crashed.map((kask) => kask.kill()));
  }

  /** Replaces all processes with one that knows nothing of the past. No client may use the pool meanwhile. */
  async startAnew(): Promise<void> {
    await this.crash();
    await this.start();
    await this.untilReady();
  }

  async untilReady(): Promise<void> {
    await Promise.all(this.processes.map((kask) => untilReady(kask)));
    await this.probe();
  }

  /** Returns the failover state of the oldest process. */
  state(): Promise<FailoverState> {
    return failoverState(this.processes[0]!);
  }

  async untilIn(...states: FailoverState[]): Promise<void> {
    await patiently(async () => expect(states).toContain(await this.state()));
  }

  /**
   * Returns the URL of a session at the next ready process. If none is ready, uses the newest, because older
   * ones may be draining.
   */
  url(session: string): string {
    const candidates = this.ready.size > 0 ? [...this.ready] : this.processes.slice(-1);
    return (candidates[this.requests++ % candidates.length] as KaskProcess).url(session);
  }

  /**
   * Returns the warnings, errors and changes of the failover state that running and stopped processes logged
   * since a time.
   */
  problemsSince(time: number): LogLine[] {
    return [...this.stopped, ...this.processes]
      .flatMap((kask) => kask.logs())
      .filter(({ level, state }) => /WARNING|ERROR/.test(level) || state !== undefined)
      .filter(({ time: at }) => Date.parse(String(at)) >= time);
  }

  async kill(): Promise<void> {
    clearInterval(this.timer);
    await Promise.all(this.processes.map((kask) => kask.kill()));
  }

  private async probe(): Promise<void> {
    await Promise.all(
      this.processes.map(async (kask) => {
        const { status } = await readiness(kask).catch(() => ({ status: 0 }));
        if (status === 200 && this.processes.includes(kask)) this.ready.add(kask);
        else this.ready.delete(kask);
      }),
    );
  }
}
