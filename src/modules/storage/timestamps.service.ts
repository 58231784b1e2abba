import { Injectable } from '@nestjs/common';

/**
 * The least gap between two timestamps. A renewal adds one microsecond to the timestamp of its value, so the
 * gap has room for 19 renewals before the next write. Timestamps run ahead of the clock only above 50,000
 * requests a second.
 */
const STEP_MICROS = 20;
/**
 * How far renewals that are still on their way can advance a write time. Each renewal adds one microsecond,
 * so the margin allows for a thousand. A second read takes write times within the margin for the same write.
 * A delete is at least this much later than the write that it has read, so it removes all of them.
 */
export const RENEWAL_MARGIN_MICROS = 1_000;
/**
 * How far `earliest` may be ahead and still advance the following timestamps. A later time comes from the
 * wrong clock of another process, which must not spread to other sessions. It has to exceed
 * `RENEWAL_MARGIN_MICROS`, so that a write wins over the delete before it.
 */
const MAX_AHEAD_MICROS = 2_000;
/**
 * The largest step back of the system clock across which timestamps keep increasing. After a larger step they
 * follow the clock, because they would otherwise win against the writes of other processes for a long time.
 */
const MAX_ADJUSTMENT_MICROS = 1_000_000;

/**
 * Issues the timestamps by which Cassandra orders writes, in microseconds since the epoch. The system clock
 * counts only milliseconds, so two writes could get the same time, and the earlier one could win. Each
 * timestamp is therefore the time of the clock, or one step after the previous timestamp if that is later.
 * Timestamps follow a large jump of the clock, because all processes have to agree on the time
 * (docs/change/deletes.md#clocks).
 */
@Injectable()
export class TimestampsService {
  private last = 0;

  /** Returns the next timestamp that is not before `earliest`. */
  next(earliest = 0): number {
    const now = this.now();
    const next = Math.max(now, earliest);
    this.last = next - now > MAX_AHEAD_MICROS ? now : next;
    return next;
  }

  /** Returns the timestamp that `next()` would return, without advancing the sequence. */
  now(): number {
    const clock = Date.now() * 1000;
    return this.last - clock > MAX_ADJUSTMENT_MICROS ? clock : Math.max(this.last + STEP_MICROS, clock);
  }

  /**
   * Returns whether a write time lies between the arrival of a request and now. A write time in the future
   * only shows a wrong clock.
   */
  isSince(writtenAt: number, arrival: number): boolean {
    return writtenAt > arrival && writtenAt <= this.now();
  }
}
