/** An entry that expires at a time unless it is removed before. */
export abstract class Expiring {
  /** Set by the wheel. The entries of a slot form a linked list, so adding and removing cost the same however many there are. */
  next: Expiring | undefined = undefined;
  previous: Expiring | undefined = undefined;
  dueTick = 0;

  abstract expire(): void;
}

/** The head of a list. */
class Slot extends Expiring {
  override expire(): void {}
}

const SLOTS = 512;

/**
 * One timer for all requests: a hashed timing wheel (Varghese and Lauck, 1987). An entry expires at most two ticks late and
 * never early. Removing an entry does not stop the timer: at a low rate, each request would have to start it again.
 *
 * The wheel turns after the sockets were read. A process that was paused, by garbage collection or by its CPU limit, would
 * otherwise time out requests whose answers have already arrived.
 */
export class TimerWheel {
  private readonly slots = Array.from({ length: SLOTS }, () => new Slot());
  private count = 0;
  private tick = 0;
  private timer: NodeJS.Timeout | undefined;
  /** When the timer fires; Infinity if it does not run. */
  private wakeAt = Infinity;

  constructor(private readonly tickMs: number) {}

  /** `dueAt` is a time of `performance.now()`, in milliseconds. */
  add(entry: Expiring, dueAt: number): void {
    this.wakeBy(dueAt + this.tickMs);
    // An entry that is already overdue expires in the next tick. Behind the wheel, it would wait for a whole revolution.
    entry.dueTick = Math.max(this.tickAt(dueAt), this.tick) + 1;
    const head = this.slots[entry.dueTick % SLOTS] as Slot;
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

  private wakeBy(time: number): void {
    if (time >= this.wakeAt) return;
    this.wakeAt = time;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.wake(), Math.max(Math.ceil(time - performance.now()), 1)).unref();
  }

  private wake(): void {
    this.wakeAt = Infinity;
    if (this.count === 0) return;
    const now = performance.now();
    this.wakeBy(now + this.tickMs);
    setImmediate(() => this.turn(this.tickAt(now)));
  }

  private tickAt(now: number): number {
    return Math.floor(now / this.tickMs);
  }

  /** After a long pause, each slot is visited once, however many ticks were missed. */
  private turn(now: number): void {
    const first = Math.max(this.tick + 1, now - SLOTS + 1);
    this.tick = now; // entries that are added from here on are due later
    for (let tick = first; tick <= now; tick++) this.expireSlot(tick, now);
  }

  /** Collects the entries first, because an entry that expires may add and remove others. */
  private expireSlot(tick: number, now: number): void {
    const due: Expiring[] = [];
    for (let entry = this.slots[tick % SLOTS]?.next; entry; entry = entry.next)
      if (entry.dueTick <= now) due.push(entry);
    for (const entry of due) {
      if (!entry.previous || entry.dueTick > now) continue;
      this.remove(entry);
      entry.expire();
    }
  }
}
