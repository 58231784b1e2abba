/**
 * The size of the bucket, in seconds of its rate. A short burst of writes after a quiet time is not refused.
 */
const BURST_SECONDS = 10;

/**
 * Limits the bytes written per second, on average. The bucket fills at a constant rate until it is full, and
 * each write takes its bytes out. A write may take more than the bucket contains; later writes then wait
 * until that debt is repaid.
 */
export class TokenBucket {
  private readonly burst: number;
  /** The bytes in the bucket at the time `filledAt`. A negative number is a debt. */
  private available: number;
  private filledAt = performance.now();

  constructor(private readonly bytesPerSecond: number) {
    this.burst = bytesPerSecond * BURST_SECONDS;
    this.available = this.burst;
  }

  /**
   * Returns the seconds until the bucket contains these bytes, or 0 if it does now. A value that is larger
   * than the bucket needs only a full bucket.
   */
  secondsUntil(bytes: number): number {
    this.refill();
    return Math.max(0, Math.min(bytes, this.burst) - this.available) / this.bytesPerSecond;
  }

  /** Takes bytes without checking that they are available. A negative number gives bytes back. */
  take(bytes: number): void {
    this.refill();
    this.available -= bytes;
  }

  private refill(): void {
    const now = performance.now();
    const gained = ((now - this.filledAt) / 1_000) * this.bytesPerSecond;
    this.available = Math.min(this.burst, this.available + gained);
    this.filledAt = now;
  }
}
