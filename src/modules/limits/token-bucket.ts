/** After a pause, writes may use the budget of this many seconds at once. */
const BURST_SECONDS = 10;

/** Limits the bytes written per second, on average. A token is a byte. */
export class TokenBucket {
  private readonly burst: number;
  /** Negative after a value that is larger than the burst. */
  private available: number;
  private filledAt = performance.now();

  constructor(private readonly bytesPerSecond: number) {
    this.burst = bytesPerSecond * BURST_SECONDS;
    this.available = this.burst;
  }

  /** How long a value of this size has to wait. A value larger than the burst waits for a full budget. */
  secondsUntil(bytes: number): number {
    this.refill();
    return Math.max(0, Math.min(bytes, this.burst) - this.available) / this.bytesPerSecond;
  }

  /** @param bytes a negative number gives the bytes of a failed write back to the budget */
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
