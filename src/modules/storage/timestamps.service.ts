import { Injectable } from '@nestjs/common';

/** Minimum gap between timestamps, in microseconds. Allows 19 renewals between two writes, and 50,000 writes a second. */
const STEP = 20;
/** A timestamp more than this many microseconds ahead comes from a wrong clock, and does not advance later timestamps. */
const MAX_AHEAD = 2_000;
/** Timestamps keep increasing while the system clock is set back by at most this many microseconds. */
const MAX_ADJUSTMENT = 1_000_000;

/** Timestamps for writes, in microseconds since the epoch. They follow the system clock, also if it jumps (ADR 0006). */
@Injectable()
export class TimestampsService {
  private last = 0;

  /** Returns the next timestamp that is not before `earliest`. */
  next(earliest = 0): number {
    const now = this.now();
    const next = Math.max(now, earliest);
    this.last = next - now > MAX_AHEAD ? now : next;
    return next;
  }

  /** Returns the next timestamp without using it. */
  now(): number {
    const clock = Date.now() * 1000;
    return this.last - clock > MAX_ADJUSTMENT ? clock : Math.max(this.last + STEP, clock);
  }
}
