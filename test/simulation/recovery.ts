import { type Fault, isOverload } from './faults.js';
import type { Clock } from './model/clock.js';
import type { Answer } from './users.js';

/**
 * How long after the cause of an overload reads and writes may fail, unless the plain client needs longer.
 */
export const RECOVERY_MS = 10_000;

export type Served = Record<'views' | 'edits' | 'reads' | 'writes', { sent: number; served: number }>;

/** Returns whether Kask has broken rule 5 of docs/change/simulation.md. */
export function recoversLate(kask: { recoveryMs: number }, plain: { recoveryMs: number }): boolean {
  return kask.recoveryMs > Math.max(RECOVERY_MS, plain.recoveryMs);
}

/**
 * Measures what a service serves during an overload, and how long its failures outlast their cause. Only the
 * faults of the schedule are causes. Busy nodes are not, because the service may keep them busy itself.
 *
 * A failure is excused during a fault of its own datacenter, and during an overload of any datacenter,
 * because all nodes get the writes. Other failures are timed from the last start or end of any fault.
 */
export class Recovery {
  /** What was sent during a surge or a flood, or in the whole run if it has none. */
  readonly served: Served = {
    views: { sent: 0, served: 0 },
    edits: { sent: 0, served: 0 },
    reads: { sent: 0, served: 0 },
    writes: { sent: 0, served: 0 },
  };
  /** The longest time from a cause to the sending of a read or write that has failed without an excuse. */
  recoveryMs = 0;
  private failedAt = -Infinity;
  private readonly overloads: Fault[];
  /** The virtual times at which a fault starts or ends. */
  private readonly changes: number[];

  constructor(
    private readonly clock: Clock,
    faults: readonly Fault[],
  ) {
    this.overloads = faults.filter(isOverload);
    this.changes = faults.flatMap(({ at, lasts }) => [at * 1_000, (at + lasts) * 1_000]);
  }

  /** Whether reads and writes have stopped failing. */
  get isComplete(): boolean {
    return this.clock.now - this.failedAt > RECOVERY_MS;
  }

  /** Records the answer to a read or a write. */
  record({ operation, verdict, site, sentAt }: Answer): void {
    this.count({ kind: operation === 'read' ? 'reads' : 'writes', sentAt, isServed: verdict !== 'failed' });
    if (verdict !== 'failed') return;
    const now = (this.failedAt = this.clock.now);
    if (this.isOverloadedAt(sentAt)) return;
    const causedAt = Math.max(0, site.unhealthyUntil, ...this.changes.filter((time) => time <= now));
    this.recoveryMs = Math.max(this.recoveryMs, sentAt - causedAt);
  }

  count({ kind, sentAt, isServed }: { kind: keyof Served; sentAt: number; isServed: boolean }): void {
    if (this.overloads.length > 0 && !this.isOverloadedAt(sentAt)) return;
    this.served[kind].sent++;
    this.served[kind].served += Number(isServed);
  }

  private isOverloadedAt(time: number): boolean {
    return this.overloads.some(({ at, lasts }) => time >= at * 1_000 && time <= (at + lasts) * 1_000);
  }
}
