import type { Logger } from 'pino';

export interface ThrottleOptions {
  /** How many lines of one kind a period allows. The default is 1. */
  lines?: number;
  /** The length of a period, which begins with its first line. By default, it lasts until `reset`. */
  periodMs?: number;
  /** How many kinds are remembered. A further kind replaces the oldest. The default is 1,000. */
  maxKinds?: number;
  /** How long the oldest kind is safe from being replaced. Until then, further kinds are suppressed. */
  replaceAfterMs?: number;
  /** Called at the end of a period that has exceeded `lines`, with the excess. Requires `periodMs`. */
  onSuppressed?: (lines: number) => void;
}

/** Limits how often a line is logged. Each kind of line has its own limit. */
export class LogThrottle {
  /** The latest period of each kind, oldest first. `startedAt` is a time of `performance.now()`. */
  private readonly periods = new Map<string, { startedAt: number; count: number }>();

  constructor(private readonly options: ThrottleOptions = {}) {}

  /** Counts a line, and returns whether it may be logged. */
  mayLog(kind = ''): boolean {
    const { lines = 1, periodMs = Infinity, onSuppressed } = this.options;
    const now = performance.now();
    if (now - (this.periods.get(kind)?.startedAt ?? -Infinity) >= periodMs && !this.beginPeriod(kind, now))
      return false;
    const period = this.periods.get(kind)!;
    if (++period.count === lines + 1 && onSuppressed)
      setTimeout(() => onSuppressed(period.count - lines), period.startedAt + periodMs - now).unref();
    return period.count <= lines;
  }

  /** Ends the periods of all kinds. */
  reset(): void {
    this.periods.clear();
  }

  /** Returns false if there is no room for the kind. */
  private beginPeriod(kind: string, now: number): boolean {
    const { maxKinds = 1_000, replaceAfterMs = 0 } = this.options;
    this.periods.delete(kind);
    const [oldest] = this.periods;
    if (oldest && this.periods.size >= maxKinds) {
      if (now - oldest[1].startedAt < replaceAfterMs) return false;
      this.periods.delete(oldest[0]);
    }
    this.periods.set(kind, { startedAt: now, count: 0 });
    return true;
  }
}

/** Returns a function that calls `log` at most once a minute, and ignores the calls in between. */
export function onceAMinute<T>(log: (value: T) => void): (value: T) => void {
  const throttle = new LogThrottle({ periodMs: 60_000 });
  return (value) => {
    if (throttle.mayLog()) log(value);
  };
}

/**
 * Returns a throttle for lines that clients can cause, so that a client cannot flood the log. It allows 50
 * lines of a kind in a second, and then logs the number of suppressed lines.
 */
export function clientLineThrottle(logger: Logger): LogThrottle {
  const onSuppressed = (lines: number) => logger.warn({ msg: 'similar lines suppressed', lines });
  return new LogThrottle({ lines: 50, periodMs: 1_000, onSuppressed });
}
