import type { PinoLogger } from 'nestjs-pino';
import type { Counter } from 'prom-client';
import type { Environment } from './environment.js';
import type { Change } from './group-commit.js';
import { indexKey } from './record.js';

const INTERVAL_MS = 1_000;
/** Sessions deleted by one write. Preparing so many blocks the event loop for about 2 ms. */
const MAX_SESSIONS = 250;

/** Deletes expired sessions in the background, in small steps so that requests are served in between. */
export class ExpirySweeper {
  private readonly timer = setInterval(() => void (this.running ??= this.sweep()), INTERVAL_MS).unref();
  private running: Promise<void> | undefined;
  private isStopped = false;
  private isFailing = false;

  constructor(
    private readonly expiries: Environment['expiries'],
    private readonly write: (change: Change<number>) => Promise<number>,
    private readonly expired: Counter,
    private readonly logger: PinoLogger,
  ) {}

  /** Resolves when the current step has ended. */
  async stop(): Promise<void> {
    clearInterval(this.timer);
    this.isStopped = true;
    await this.running;
  }

  private async sweep(): Promise<void> {
    try {
      let isDone = false;
      while (!isDone && !this.isStopped) isDone = await this.deleteSome();
      this.isFailing = false;
    } catch (error) {
      const { message: reason } = error as Error;
      if (!this.isFailing) this.logger.warn({ msg: 'cannot delete expired sessions', reason });
      this.isFailing = true;
    }
    this.running = undefined;
  }

  /** Returns whether nothing was left to do. */
  private async deleteSome(): Promise<boolean> {
    const keys = this.expiries.getKeys({ end: indexKey(Date.now(), ''), limit: MAX_SESSIONS });
    const due = [...keys].map((key) => Buffer.from(key));
    if (due.length === 0) return true;
    const deleted = await this.write(
      (batch) => batch.space.reserveForSome(due).filter((entry) => batch.expire(entry)).length,
    );
    this.expired.inc(deleted);
    return false;
  }
}
