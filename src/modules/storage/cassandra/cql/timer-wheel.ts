/** An entry that expires at a time unless it is removed before. */
export abstract class Expiring {
  /** Set by the wheel. The entries of a slot form a linked list, so adding and removing cost the same however many there are. */
  next: Expiring | undefined = undefined;
  previous: Expiring | undefined = undefined;
  dueAt = 0;

  abstract expire(): void;
}

/** The head of a list. */
class Slot extends Expiring {
  override expire(): void {}
}

const SLOTS = 512;

/**
 * One timer for all requests: a hashed timing wheel (Varghese and Lauck, 1987). An entry expires at most one tick late and
 * never early. Removing an entry does not stop the timer: at a low rate, each request would have to start it again.
 *
 * The wheel turns after the sockets were read. A process that was paused, by garbage collection or by its CPU limit, would
 * otherwise time out requests whose answers have already arrived.
 */
export class TimerWheel {
  private readonly slots = Array.from({ length: SLOTS }, () => new Slot());
  private count = 0;
  /** The tick of the last turn. Its slot may have entries that were not due yet, so the next turn begins there. */
  private tick = 0;
  private timer: NodeJS.Timeout | undefined;
  private isRunning = false;

  constructor(private readonly tickMs: number) {}

  /** `dueAt` is a time of `performance.now()`, in milliseconds. */
  add(entry: Expiring, dueAt: number): void {
    if (!this.isRunning) this.start();
    entry.dueAt = dueAt;
    // In a slot behind the wheel, an overdue entry would wait for a whole revolution.
    const head = this.slots[Math.max(this.tickAt(dueAt), this.tick) % SLOTS] as Slot;
    entry.previous = head;
    entry.next = head.next;
    if (head.next) head.next.previous = entry;
    head.next = entry;
    this.count++;
  }

  /** Does nothing if the entry has expired or was removed before. */
  remove(entry: Expiring): void {
    if (!entry.previous) return;
    entry.previous.next = entry.next;
    if (entry.next) entry.next.previous = entry.previous;
    entry.previous = entry.next = undefined;
    this.count--;
  }

  /** Reuses the timer, because a new one costs more CPU time. */
  private start(): void {
    this.isRunning = true;
    this.timer = this.timer?.refresh() ?? setTimeout(() => this.wake(), this.tickMs).unref();
  }

  private wake(): void {
    this.isRunning = false;
    if (this.count === 0) return;
    this.start();
    const now = performance.now();
    setImmediate(() => this.turn(now));
  }

  private tickAt(time: number): number {
    return Math.floor(time / this.tickMs);
  }

  /** After a long pause, each slot is visited once, however many ticks were missed. */
  private turn(now: number): void {
    const last = this.tickAt(now);
    const first = Math.max(this.tick, last - SLOTS + 1);
    this.tick = last;
    for (let tick = first; tick <= last; tick++) this.expireSlot(tick, now);
  }

  /** Collects the entries first, because an entry that expires may add and remove others. */
  private expireSlot(tick: number, now: number): void {
    const due: Expiring[] = [];
    for (let entry = this.slots[tick % SLOTS]?.next; entry; entry = entry.next)
      if (entry.dueAt <= now) due.push(entry);
    for (const entry of due) {
      if (!entry.previous || entry.dueAt > now) continue;
      this.remove(entry);
      entry.expire();
    }
  }
}
