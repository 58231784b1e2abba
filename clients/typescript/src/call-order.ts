import { KaskUnavailable } from './errors.js';
import type { KaskRequest } from './responses.js';

/** A call of the client, with all its retries. */
export interface Call<Result> {
  method: KaskRequest['method'];
  /** Whether the call is a final delete. */
  closesKey: boolean;
  /** Whether the call checks that its key is open, which a write in its place has to do too. */
  verifies: boolean;
  /** Equal for two writes if the later one leaves no trace of the earlier one, and has the same result. */
  form: string;
  /** The result of a write that is not sent, because a PUT of another form has replaced it. */
  resultIfReplaced: Result;
  /** The time of `performance.now()` at which `signal` aborts. */
  endsAt: number;
  signal: AbortSignal;
  /** @param isOvertaken returns whether a later final delete has been sent without waiting for this call */
  send(isOvertaken: () => boolean): Promise<Result>;
}

interface Entry extends Call<unknown> {
  /** The time of `performance.now()` at which the call has waited for too long. */
  overdueAt: number;
  /** The number of final deletes before this call. */
  closesBefore: number;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

/**
 * A write is overdue after this wait, or after half of its timeout. It then passes earlier reads, and a PUT
 * also replaces the earlier writes that still wait. So neither a read that hangs nor a backlog fails it.
 */
const OVERDUE_MS = 1_000;

/**
 * Applies the calls for each key in their order. Requests on different connections can overtake each other,
 * and Kask keeps the write that it reads last. Running just one call at a time would make the parallel pages
 * of a user serial, and let a read that hangs fail a write.
 */
export class CallOrder {
  /** Only the keys that have unfinished calls. A private field, so that inspect() shows no key. */
  readonly #queues = new Map<string, KeyQueue>();

  /** Sends a call in its turn. Rejects with KaskUnavailable if the timeout of the call comes first. */
  run<Result>(key: string, call: Call<Result>): Promise<Result> {
    const queue: KeyQueue =
      this.#queues.get(key) ??
      new KeyQueue(() => this.#queues.get(key) === queue && this.#queues.delete(key));
    this.#queues.set(key, queue);
    return queue.add(call) as Promise<Result>;
  }
}

/** The unfinished calls for one key. Reads run together, and writes one at a time. */
class KeyQueue {
  /** The oldest is first. */
  readonly #waiting = new Set<Entry>();
  readonly #running = new Set<Entry>();
  /** The running calls that are not reads. */
  readonly #writing = new Set<Entry>();
  readonly #onUnneeded: () => void;
  #closes = 0;
  #timer?: NodeJS.Timeout;

  /** @param onUnneeded is called when later calls have nothing to wait for */
  constructor(onUnneeded: () => void) {
    this.#onUnneeded = onUnneeded;
  }

  add(call: Call<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const now = performance.now();
      const overdueAt = Math.min(now + OVERDUE_MS, (now + call.endsAt) / 2);
      if (call.closesKey) this.#closes++;
      const entry = { ...call, overdueAt, closesBefore: this.#closes, resolve, reject };
      // A closed key ignores the earlier writes whenever they arrive.
      if (call.closesKey || (call.method === 'GET' && !this.#hasChanges())) return void this.#send(entry);
      this.#waiting.add(entry);
      this.#advance();
      if (this.#waiting.has(entry)) call.signal.addEventListener('abort', () => this.#giveUp(entry));
    });
  }

  #hasChanges(): boolean {
    for (const calls of [this.#writing, this.#waiting])
      for (const call of calls) if (changesValue(call)) return true;
    return false;
  }

  /** Sends the waiting calls whose turn has come. */
  #advance(): void {
    clearTimeout(this.#timer);
    for (const next of this.#waiting) {
      const now = performance.now();
      // The timer of this call is due. If it were sent, it would only leave its outcome unknown.
      if (now >= next.endsAt) return;
      if (next.method === 'GET') {
        if ([...this.#writing].some(changesValue)) return;
        void this.#send(next);
        continue;
      }
      if (this.#writing.size > 0) return;
      const waitMs = next.overdueAt - now;
      if (changesValue(next) && this.#running.size > 0 && waitMs > 0) {
        this.#timer = setTimeout(() => this.#advance(), waitMs);
        return;
      }
      const replaced = this.#seriesFrom(next, now);
      void this.#send(replaced.pop() ?? next, replaced);
      // The replaced writes wait for the outcome, and later calls wait behind them.
      if (replaced.length > 0) return;
    }
    if (this.#running.size === 0) this.#onUnneeded();
  }

  /**
   * Returns the oldest waiting call, which is a write, and the following writes up to the last one that can
   * replace all of them. Only that one has to be sent, so a burst of equal writes takes two round trips.
   */
  #seriesFrom(first: Entry, now: number): Entry[] {
    const writes: Entry[] = [];
    let [length, isUniform, mustVerify] = [0, true, false];
    for (const call of this.#waiting) {
      if (call.method === 'GET') {
        isUniform &&= !changesValue(first);
        continue;
      }
      isUniform &&= call.form === first.form;
      if (!isUniform && now < call.overdueAt) break;
      writes.push(call);
      mustVerify ||= call.verifies;
      if (isUniform || (call.method === 'PUT' && call.verifies === mustVerify)) length = writes.length;
    }
    return writes.slice(0, length);
  }

  async #send(call: Entry, replaced: Entry[] = []): Promise<void> {
    this.#waiting.delete(call);
    this.#running.add(call);
    if (call.method !== 'GET') this.#writing.add(call);
    const takeAll = (): Entry[] => [...replaced.filter((each) => this.#waiting.delete(each)), call];
    try {
      const result = await call.send(() => this.#closes > call.closesBefore);
      for (const each of takeAll()) each.resolve(each.form === call.form ? result : each.resultIfReplaced);
      if (call.closesKey) this.#sendAll();
    } catch (error) {
      // If this write was certainly not applied, the replaced ones get their own turn.
      const mayBeApplied = error instanceof KaskUnavailable && error.outcomeUnknown;
      for (const each of mayBeApplied ? takeAll() : [call]) each.reject(error);
    }
    this.#running.delete(call);
    this.#writing.delete(call);
    this.#advance();
  }

  /** The calls for a closed key have the same effect in any order, so none waits for a write that hangs. */
  #sendAll(): void {
    for (const call of this.#waiting) void this.#send(call);
    this.#onUnneeded();
  }

  #giveUp(call: Entry): void {
    if (!this.#waiting.delete(call)) return;
    call.reject(new KaskUnavailable(`${call.method} failed: timeout behind another call for its key`, false));
    this.#advance();
  }
}

/** A renewal keeps the value, so reads and renewals do not wait for each other. */
function changesValue({ method }: Entry): boolean {
  return method === 'PUT' || method === 'DELETE';
}
