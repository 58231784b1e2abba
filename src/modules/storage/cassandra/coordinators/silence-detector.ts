/**
 * Half of the second after which nodes count as silent. A second leaves time to ask another datacenter. It also ends before the
 * last live node of three sends its first WriteTimeout, after 2 s.
 */
const STEP_MS = 500;

export interface SilenceOptions {
  /** Returns the time of the last result or error from any local node, by `performance.now()`. */
  lastLocalAnswerAt(): number;
  /** Returns how long that answer took. */
  lastLocalLatencyMs(): number;
  /** Sends a read to several local nodes. */
  pingLocalNodes(): void;
}

/**
 * Notices that a statement has waited for a second in which no local node has answered anything. After half of that time it pings
 * the nodes: in an idle process, the only statement may be waiting for the only node that hangs.
 */
export class SilenceDetector {
  private readonly timers = new Map<() => void, NodeJS.Timeout>();
  private pingedAt = -Infinity;

  constructor(private readonly options: SilenceOptions) {}

  /** Has to be called when a statement is sent. Calls back at most once, and not after `unwatch`. */
  watch(onSilence: () => void): void {
    this.schedule(onSilence, STEP_MS, () => this.check(onSilence));
  }

  unwatch(onSilence: () => void): void {
    clearTimeout(this.timers.get(onSilence));
    this.timers.delete(onSilence);
  }

  /** Calls back now for all statements that still wait. */
  notifyAll(): void {
    for (const onSilence of this.timers.keys()) this.notify(onSilence);
  }

  private check(onSilence: () => void): void {
    const now = performance.now();
    const answerAt = this.options.lastLocalAnswerAt();
    const checkAgain = () => this.check(onSilence);
    if (now - answerAt < STEP_MS) return this.schedule(onSilence, answerAt + STEP_MS - now, checkAgain);
    // Nodes that answer late are overloaded. They can spend seconds on the queued statements of other processes.
    if (this.options.lastLocalLatencyMs() > STEP_MS) return this.schedule(onSilence, STEP_MS, checkAgain);
    if (now - this.pingedAt >= STEP_MS) {
      this.pingedAt = now;
      this.options.pingLocalNodes();
    }
    const decide = (): void => {
      if (!this.timers.has(onSilence)) return;
      if (this.options.lastLocalAnswerAt() > answerAt) checkAgain();
      else this.notify(onSilence);
    };
    // After a pause of this process, timers fire before the sockets are read. `setImmediate` lets Node.js read them first.
    this.schedule(onSilence, STEP_MS, () => setImmediate(decide));
  }

  private schedule(onSilence: () => void, delayMs: number, step: () => void): void {
    this.timers.set(onSilence, setTimeout(step, Math.ceil(delayMs)));
  }

  private notify(onSilence: () => void): void {
    this.unwatch(onSilence);
    onSilence();
  }
}
