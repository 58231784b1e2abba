import { Injectable } from '@nestjs/common';
import { Settings } from '../../config/settings.js';
import { storageTimeoutMs } from './storage-timeout.js';

const INITIAL_LIMIT = 1_024;
/** The storage has to answer this many operations of every process within their timeout, so it has to be small (ADR 0021). */
const MIN_LIMIT = 8;
const MAX_LIMIT = 2_048;
const INCREASE = 1.05;
const DECREASE = 0.8;
/** An unused limit has to recover within seconds. Otherwise, the operations that wait for a remote datacenter could fill it. */
const RECOVERY = 2;
/** Operations that have timed out still occupy the storage, so the limit has to fall quickly. */
const DECREASE_AT_TIMEOUT = 0.5;
/** The limit counts as used from this share on. Latency says little about a limit that is not used. */
const USED_SHARE = 0.9;
/** Even an unused limit falls if the mean duration exceeds this share of the timeout (ADR 0021). */
const TIMEOUT_SHARE = 0.8;
/** The limit is adjusted after at least so much time and so many operations. */
const WINDOW_MS = 100;
const WINDOW_OPERATIONS = 20;
/**
 * An operation is slow if it takes this many times the usual duration. That threshold is kept between MIN_SLOW_MS and
 * MAX_SLOW_MS.
 */
const SLOW_FACTOR = 2;
/** A node at its CPU limit pauses in each period of 100 ms, so operations take up to two periods even without a queue. */
const MIN_SLOW_MS = 250;
const MAX_SLOW_MS = 500;
/** Lets the usual duration rise by 1 % a window, so that it follows a storage that has become slower for good. */
const DRIFT = 1.01;

/**
 * Adapts the number of concurrent operations to what the storage sustains. Operations above it would only queue, and all
 * clients would time out (Little's law). A used limit falls while most operations are slow, and rises while they are not. Both
 * steps are factors, because an additive increase takes minutes to recover from an outage.
 */
@Injectable()
export class ConcurrencyLimitService {
  max = INITIAL_LIMIT;
  private running = 0;
  private mostRunning = 0;
  private windowStart = performance.now();
  private ended = 0;
  private slow = 0;
  private totalMs = 0;
  private wasUnavailable = false;
  private usualMs = MIN_SLOW_MS / SLOW_FACTOR;
  private readonly timeoutMs: number;

  constructor(settings: Settings) {
    this.timeoutMs = storageTimeoutMs(settings);
  }

  get isReached(): boolean {
    return this.running >= this.max;
  }

  get isHalfUsed(): boolean {
    return this.running > this.max / 2;
  }

  begin(): void {
    this.running++;
    if (this.running > this.mostRunning) this.mostRunning = this.running;
  }

  end(durationMs: number, isUnavailable = false): void {
    this.wasUnavailable ||= isUnavailable;
    this.running--;
    this.ended++;
    this.totalMs += durationMs;
    if (durationMs > Math.min(Math.max(SLOW_FACTOR * this.usualMs, MIN_SLOW_MS), MAX_SLOW_MS)) this.slow++;
    if (this.ended >= WINDOW_OPERATIONS && performance.now() - this.windowStart >= WINDOW_MS) this.adjust();
  }

  private adjust(): void {
    const meanMs = this.totalMs / this.ended;
    this.max = Math.min(Math.max(Math.ceil(this.nextLimit(meanMs)), MIN_LIMIT), MAX_LIMIT);
    this.usualMs = Math.min(this.usualMs * DRIFT, meanMs);
    this.windowStart = performance.now();
    this.ended = this.slow = this.totalMs = 0;
    this.wasUnavailable = false;
    this.mostRunning = this.running;
  }

  private nextLimit(meanMs: number): number {
    const { max, mostRunning } = this;
    const areMostSlow = this.slow * 2 > this.ended;
    if (meanMs > this.timeoutMs * TIMEOUT_SHARE) return Math.min(max, mostRunning) * DECREASE_AT_TIMEOUT;
    if (mostRunning >= max * USED_SHARE) return max * (areMostSlow ? DECREASE : INCREASE);
    // Fast operations do not raise the limit while the storage is unavailable, because failures are fast too.
    if (areMostSlow || this.wasUnavailable || max >= INITIAL_LIMIT) return max;
    return Math.min(max * RECOVERY, INITIAL_LIMIT);
  }
}
