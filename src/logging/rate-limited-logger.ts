import type { Logger } from 'pino';

const MAX_LINES_PER_SECOND = 50;

/**
 * Limits the log lines that clients can cause, so that a client cannot flood the log. Logs the first 50 lines
 * of a second, and at its end the number of suppressed lines.
 */
export class RateLimitedLogger {
  private logged = 0;
  private suppressed = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly logger: Logger) {}

  warn(line: { msg: string } & Record<string, unknown>): void {
    if (this.mayLog()) this.logger.warn(line);
  }

  /** Counts a line, and returns whether it may be logged. */
  mayLog(): boolean {
    this.timer ??= setTimeout(() => this.startSecond(), 1_000).unref();
    const isAllowed = this.logged < MAX_LINES_PER_SECOND;
    if (isAllowed) this.logged++;
    else this.suppressed++;
    return isAllowed;
  }

  private startSecond(): void {
    if (this.suppressed > 0) this.logger.warn({ msg: 'similar lines suppressed', lines: this.suppressed });
    this.timer = undefined;
    this.logged = this.suppressed = 0;
  }
}
