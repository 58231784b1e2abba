import { Injectable } from '@nestjs/common';

/** Minimum gap between timestamps, in microseconds. Allows 19 renewals between two writes, and 50,000 writes a second. */
const STEP = 20;
/** A timestamp more than this many microseconds ahead comes from a wrong clock, and does not advance later timestamps. */
const MAX_AHEAD = 2_000;
/** A larger change of the system clock is a jump. */
const MAX_ADJUSTMENT_MS = 1_000;

/**
 * Timestamps for writes, in microseconds since the epoch. They follow the system clock, and do not decrease if it is adjusted.
 *
 * After a jump of the system clock they follow the monotonic clock, until `acceptJump` is called. A write with a timestamp
 * of an hour ahead would win over all writes of the next hour, even if the clock is corrected at once (ADR 0006).
 */
@Injectable()
export class Timestamps {
  private last = 0;
  /** The time since the epoch at which `performance.now()` was 0. */
  private originMs = Date.now() - performance.now();

  /** How far the system clock has jumped ahead of the timestamps. Negative for a jump back, and 0 without a jump. */
  get jumpMs(): number {
    const changeMs = Date.now() - performance.now() - this.originMs;
    if (Math.abs(changeMs) > MAX_ADJUSTMENT_MS) return changeMs;
    this.originMs += changeMs;
    return 0;
  }

  /** Follows the system clock again, also if timestamps then decrease. */
  acceptJump(): void {
    this.originMs += this.jumpMs;
    this.last = 0;
  }

  /** Returns the next timestamp that is not before `earliest`. */
  next(earliest = 0): number {
    const now = this.now();
    const next = Math.max(now, earliest);
    this.last = next - now > MAX_AHEAD ? now : next;
    return next;
  }

  /** Returns the next timestamp without using it. */
  now(): number {
    const timeMs = this.jumpMs === 0 ? Date.now() : Math.round(this.originMs + performance.now());
    return Math.max(this.last + STEP, timeMs * 1000);
  }
}
