import request from 'supertest';
import { eventually } from '../poll.js';

const INTERVAL_MS = 25;

/** A client that requests a URL again and again, and counts the statuses in each second. */
export class StatusRecord {
  private readonly began = Date.now();
  private readonly events = new Map<number, string>();
  private readonly seconds: Map<number, number>[] = [];
  private stopped = false;
  private latest = 0;
  private readonly finished: Promise<void>;
  slowestMs = 0;

  constructor(
    private readonly url: string,
    private readonly method: 'get' | 'post' = 'get',
  ) {
    this.finished = this.ask();
    // A failed test does not call stop().
    this.finished.catch(() => undefined);
  }

  /** Adds an event to the line of the current second. */
  note(event: string): void {
    const earlier = this.events.get(this.second());
    this.events.set(this.second(), earlier ? `${earlier}, ${event}` : event);
  }

  /** Resolves when the latest response has this status. */
  untilAnswered(status: number): Promise<void> {
    return eventually(
      () =>
        this.latest === status ? Promise.resolve() : Promise.reject(new Error(`answered ${this.latest}`)),
      30_000,
    );
  }

  async stop(): Promise<void> {
    this.stopped = true;
    await this.finished;
  }

  statuses(): number[] {
    return [...new Set(this.seconds.flatMap((counts) => [...counts.keys()]))].sort();
  }

  /** One line per second: `3 s  200 × 12, 503 × 25  node killed`. */
  lines(): string[] {
    return Array.from(this.seconds, (counts = new Map<number, number>(), second) => {
      const statuses = [...counts].sort().map(([status, count]) => `${status} × ${count}`);
      return [`${String(second).padStart(3)} s  ${statuses.join(', ')}`, this.events.get(second) ?? '']
        .join('  ')
        .trimEnd();
    });
  }

  private async ask(): Promise<void> {
    while (!this.stopped) {
      const asked = Date.now();
      const { status } = await request(this.url)
        [this.method]('')
        .send(this.method === 'post' ? 'Ada' : undefined);
      this.slowestMs = Math.max(this.slowestMs, Date.now() - asked);
      const counts = (this.seconds[this.second()] ??= new Map<number, number>());
      this.latest = status;
      counts.set(status, (counts.get(status) ?? 0) + 1);
      await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
    }
  }

  private second(): number {
    return Math.floor((Date.now() - this.began) / 1000);
  }
}
