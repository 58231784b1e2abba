import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import type { Random } from './random.js';

/**
 * The value of `Date.now()` at virtual time 0. The date is arbitrary, but fixed so that runs repeat exactly.
 */
export const EPOCH_MS = Date.UTC(2027, 0);
const realRandom = Math.random;

/** A simulated operating system process. Its timers wait while it is paused, and never fire after it ends. */
export class Actor {
  isAlive = true;
  /** The number of pauses in effect. Faults can overlap, so there can be several. */
  pauses = 0;
  /** The timers that became due during a pause. */
  overdue: Timer[] = [];

  /**
   * `usesPromises` is false for the model's own actors, which saves the wait for promise callbacks after each
   * timer.
   */
  constructor(readonly usesPromises = false) {}
}

/** A scheduled callback. It also stands in for the object that `setTimeout` returns. */
export class Timer {
  /** The virtual time at which the timer is due. */
  at = 0;
  /** A sequence number. Timers that are due at the same time fire in the order in which they were set. */
  order = 0;
  intervalMs: number | undefined = undefined;
  /**
   * Whether the timer delivers a network message. After a pause, messages come last, because Node.js runs
   * overdue timers before it reads its sockets.
   */
  isMessage = false;

  constructor(
    readonly actor: Actor,
    public run: (() => void) | undefined,
  ) {}

  unref(): this {
    return this;
  }

  clear(): void {
    this.run = undefined;
  }
}

/**
 * Virtual time, in milliseconds, for a discrete-event simulation. Faults last minutes, which is too long to
 * wait for, so the clock jumps from one timer to the next. Code takes no virtual time to run.
 *
 * Each timer belongs to an actor. A timer that Kask's code sets belongs to the actor whose callback is
 * running. The promise callbacks that a timer causes all run before the next timer fires, so the order of
 * events never depends on the speed of the machine.
 */
export class Clock {
  now = 0;
  /** The actor that is never paused or killed. It runs the faults, the users and the delivery of hints. */
  readonly world = new Actor();
  private running = this.world;
  /** A binary heap, the next timer first. */
  private readonly queue: Timer[] = [];
  private orders = 0;
  /** Set by `standStill`: the work that has to end before the next timer fires. */
  private realWork: Promise<void> | undefined;

  after(delayMs: number, actor: Actor, run: () => void): Timer {
    return this.add(new Timer(actor, run), delayMs);
  }

  every(intervalMs: number, actor: Actor, run: () => void): Timer {
    const timer = this.after(intervalMs, actor, run);
    timer.intervalMs = intervalMs;
    return timer;
  }

  /** Suspends the timers of an actor, as SIGSTOP does. Returns a function that ends the pause. */
  pause(actor: Actor): () => void {
    actor.pauses++;
    return () => {
      if (--actor.pauses > 0) return;
      const overdue = actor.overdue.splice(0).sort((a, b) => Number(a.isMessage) - Number(b.isMessage));
      for (const timer of overdue) this.add(timer, 0);
    };
  }

  /**
   * Stops virtual time during work that needs the real event loop, as Nest does to create providers. Then
   * calls `onDone`, still before the next timer. If the work fails, `runUntil` rejects. Call this at most
   * once from the callback of a timer, whose actor has to use promises.
   *
   * The work gets the real `Math.random`. Nest draws its IDs from it in batches that outlast a simulation,
   * so the seeded numbers would depend on earlier simulations.
   */
  standStill<T>(work: () => Promise<T>, onDone: (result: T) => void): void {
    const restore = replace(Math, 'random', realRandom);
    this.realWork = work().finally(restore).then(onDone);
  }

  /**
   * Fires timers until `isOver` returns true. Meanwhile, the global timers, clocks and `Math.random` are
   * replaced, so only one clock can run at a time. Rejects if the callback of a timer throws.
   */
  async runUntil(isOver: () => boolean, random: Random): Promise<void> {
    const restore = this.replaceGlobals(random);
    await new Promise<void>((resolve, reject) => {
      // A tick that a microtask has queued runs after all promise callbacks.
      const afterPromises = (): void => process.nextTick(step);
      const step = (): void => {
        try {
          while (!isOver()) {
            if (!this.fireNext()) continue;
            (this.realWork ?? Promise.resolve()).then(afterPromises, reject);
            this.realWork = undefined;
            return;
          }
          resolve();
        } catch (error) {
          reject(error instanceof Error ? error : new Error(String(error)));
        }
      };
      step();
    }).finally(restore);
  }

  /** Advances to the next timer and fires it. Returns whether promise callbacks may be waiting. */
  private fireNext(): boolean {
    const timer = this.removeFirst();
    const { actor, run } = timer;
    this.now = timer.at;
    if (!run || !actor.isAlive) return false;
    if (actor.pauses > 0) return !actor.overdue.push(timer);
    if (timer.intervalMs !== undefined) this.add(timer, timer.intervalMs);
    this.running = actor;
    run();
    return actor.usesPromises;
  }

  private replaceGlobals(random: Random): () => void {
    const setTimeout = (run: () => void, ms: number) => this.after(Math.max(ms, 1), this.running, run);
    const clear = (timer?: Timer) => timer?.clear();
    const timeoutSignal = (ms: number): AbortSignal => {
      const controller = new AbortController();
      setTimeout(() => controller.abort(), ms);
      return controller.signal;
    };
    const restores = [
      replace(globalThis, 'setTimeout', setTimeout),
      replace(globalThis, 'setInterval', (run: () => void, ms: number) => this.every(ms, this.running, run)),
      replace(globalThis, 'setImmediate', (run: () => void) => this.after(0, this.running, run)),
      replace(globalThis, 'clearTimeout', clear),
      replace(globalThis, 'clearInterval', clear),
      replace(globalThis, 'performance', { now: () => this.now }),
      replace(timers, 'setTimeout', (ms: number) => new Promise<void>((done) => setTimeout(done, ms))),
      replace(AbortSignal, 'timeout', timeoutSignal),
      replace(Date, 'now', () => EPOCH_MS + Math.floor(this.now)),
      replace(Math, 'random', random.next),
      // Stack traces of expected errors would take most of the time.
      replace(Error, 'stackTraceLimit', undefined),
    ];
    syncBuiltinESMExports();
    return () => {
      for (const restore of restores) restore();
      syncBuiltinESMExports();
    };
  }

  private add(timer: Timer, delayMs: number): Timer {
    const { queue } = this;
    timer.at = this.now + delayMs;
    timer.order = this.orders++;
    let i = queue.length;
    for (let parent; i > 0 && isBefore(timer, queue[(parent = (i - 1) >> 1)]!); i = parent)
      queue[i] = queue[parent]!;
    return (queue[i] = timer);
  }

  private removeFirst(): Timer {
    const { queue } = this;
    const first = queue[0]!;
    const last = queue.pop()!;
    let i = 0;
    for (let child; (child = 2 * i + 1) < queue.length; i = child) {
      if (child + 1 < queue.length && isBefore(queue[child + 1]!, queue[child]!)) child++;
      if (isBefore(last, queue[child]!)) break;
      queue[i] = queue[child]!;
    }
    if (queue.length > 0) queue[i] = last;
    return first;
  }
}

function isBefore(a: Timer, b: Timer): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}

/** Replaces a property, and returns a function that restores it. */
function replace(target: object, name: string, value: unknown): () => void {
  const original = Object.getOwnPropertyDescriptor(target, name)!;
  Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return () => Object.defineProperty(target, name, original);
}
