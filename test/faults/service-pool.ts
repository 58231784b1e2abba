import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { LOW_PRIORITY } from '../harness/cassandra/cluster.js';
import { patiently } from '../harness/poll.js';
import { KaskProcess } from '../harness/service/kask.js';
import { metric } from '../harness/monitoring/metrics.js';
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

  constructor(private readonly settings: () => Record<string, unknown>) {}

  async start(under?: string[]): Promise<KaskProcess> {
    const settings = { ...this.settings(), shutdown_delay_ms: SHUTDOWN_DELAY_MS };
    const kask = await KaskProcess.start(settings, { under });
    this.processes.push(kask);
    return kask;
  }

  /**
   * Starts a process with the low priority of the nodes, until it listens. Otherwise it would take their cores for two seconds,
   * which no pod does in production, and requests would time out.
   */
  async startPolitely(): Promise<void> {
    const { pid } = await this.start(['setsid', 'sh', '-c', LOW_PRIORITY, 'sh']);
    execFileSync('chrt', ['--all-tasks', '--other', '--pid', '0', String(pid)]);
    if (existsSync(`/proc/${pid}/autogroup`)) writeFileSync(`/proc/${pid}/autogroup`, '0');
  }

  /** Shuts a process down as a rolling update does. Node.js warns of leaked event listeners on standard error. */
  async stop(kask: KaskProcess): Promise<void> {
    expect([await kask.stop(), kask.stderr]).toEqual([0, '']);
    this.processes.splice(this.processes.indexOf(kask), 1);
    this.stopped.push(kask);
    this.ready.delete(kask);
  }

  /** Ends all processes as a power failure does. Their pending deletes are lost. */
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

  /** Resolves when all processes use a remote datacenter, or when all use the local one. */
  async untilUsing(datacenter: 'local' | 'remote'): Promise<void> {
    const expected = Number(datacenter === 'remote');
    for (const kask of this.processes)
      await patiently(async () =>
        expect(await metric(kask, 'kask_cassandra_remote_fallback_active')).toBe(expected),
      );
  }

  /** Resolves when all processes would fall back if their local nodes fell silent. */
  async untilRemoteHasCaughtUp(): Promise<void> {
    for (const kask of this.processes)
      await patiently(async () => expect(await metric(kask, 'kask_cassandra_remote_caught_up')).toBe(1));
  }

  /** Returns the URL of a session at the next ready process. If none is ready, uses the newest, because older ones may be draining. */
  url(session: string): string {
    const candidates = this.ready.size > 0 ? [...this.ready] : this.processes.slice(-1);
    return (candidates[this.requests++ % candidates.length] as KaskProcess).url(session);
  }

  /** Warnings, errors and changes of the datacenter that running and stopped processes logged since a time. */
  problemsSince(time: number): string[] {
    const lines = [...this.stopped, ...this.processes].flatMap((kask) => kask.logs());
    return lines
      .filter(({ level, msg }) => /WARNING|ERROR/.test(level) || msg.includes('local datacenter'))
      .filter(({ time: at }) => Date.parse(String(at)) >= time)
      .map((line) => JSON.stringify(line));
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
