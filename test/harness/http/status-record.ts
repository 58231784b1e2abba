import { setTimeout as sleep } from 'node:timers/promises';
import request from 'supertest';
import { eventually } from '../poll.js';

const INTERVAL_MS = 25;

/** A client that requests a URL again and again, and records the statuses. */
export class StatusRecord {
  private readonly seen: number[] = [];
  private readonly finished: Promise<void>;
  private stopped = false;

  constructor(url: string, method: 'get' | 'post' = 'get') {
    this.finished = this.ask(url, method);
    // A failed test does not call stop().
    this.finished.catch(() => undefined);
  }

  /** Resolves when the latest response has this status. */
  untilAnswered(status: number): Promise<void> {
    return eventually(() => expect(this.seen.at(-1)).toBe(status), 30_000);
  }

  async stop(): Promise<void> {
    this.stopped = true;
    await this.finished;
  }

  statuses(): number[] {
    return [...new Set(this.seen)].sort();
  }

  private async ask(url: string, method: 'get' | 'post'): Promise<void> {
    const body = method === 'post' ? 'Ada' : undefined;
    while (!this.stopped) {
      this.seen.push((await request(url)[method]('').send(body)).status);
      await sleep(INTERVAL_MS);
    }
  }
}
