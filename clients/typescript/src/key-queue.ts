import { KaskUnavailable } from './errors.js';
import type { KaskRequest, KaskResponse } from './responses.js';

/** Undefined stands for an absent session. */
type Result = KaskResponse | undefined;

/** A call of the client, with all its retries. */
export interface Call extends KaskRequest {
  /** Begins when the call is sent. */
  timeoutMs: number;
  /** @param isOvertaken returns whether a later final delete has been sent without waiting for this call */
  send(isOvertaken: () => boolean): Promise<Result>;
}

interface Entry extends Call, PromiseWithResolvers<Result> {
  /** The time of `performance.now()` at which the call has waited for too long. */
  overdueAt: number;
  /** The number of final deletes before this call. */
  closesBefore: number;
}

/**
 * A write is overdue after this wait, or after half of its timeout. It then passes earlier reads, and
 * replaces waiting writes of other forms too. So neither a read that hangs nor a backlog fails it.
 */
const OVERDUE_MS = 1_000;
/** A call waits for its turn for this many timeouts. A read in a backlog waits for up to three writes. */
const MAX_WAIT_TIMEOUTS = 2;
const MAX_TIMER_MS = 2 ** 31 - 1;
/** Stands for the response to a write that a later one of another form has made unnecessary. */
const REPLACED: KaskResponse = { status: 204, headers: {}, body: Buffer.alloc(0) };

/**
 * Applies the calls for one key in their order: requests on different connections can overtake each other,
 * and Kask keeps the write that it reads last. Writes run one at a time. Reads run together, or the parallel
 * pages of a user would be serial.
 */
export class KeyQueue {
  /** The oldest is first. */
  readonly #waiting = new Set<Entry>();
  readonly #reading = new Set<Entry>();
  readonly #writing = new Set<Entry>();
  readonly #onUnneeded: () => void;
  #closes = 0;
  #timer?: NodeJS.Timeout;

  /** @param onUnneeded is called when later calls have nothing to wait for */
  constructor(onUnneeded: () => void) {
    this.#onUnneeded = onUnneeded;
  }

  /** Sends a call in its turn. Rejects with KaskUnavailable if that does not come in time. */
  add(call: Call): Promise<Result> {
    const overdueAt = performance.now() + Math.min(OVERDUE_MS, call.timeoutMs / 2);
    if (call.final) this.#closes++;
    const entry: Entry = { ...call, ...Promise.withResolvers(), overdueAt, closesBefore: this.#closes };
    const isFreeRead = call.method === 'GET' && !hasChange(this.#writing) && !hasChange(this.#waiting);
    // A closed key ignores the earlier writes whenever they arrive.
    if (call.final || isFreeRead) void this.#send(entry);
    else this.#waiting.add(entry);
    this.#advance();
    const maxWaitMs = Math.min(MAX_WAIT_TIMEOUTS * call.timeoutMs, MAX_TIMER_MS);
    const timer = this.#waiting.has(entry) ? setTimeout(() => this.#giveUp(entry), maxWaitMs) : undefined;
    return entry.promise.finally(() => clearTimeout(timer));
  }

  /** Sends the waiting calls whose turn has come. */
  #advance(): void {
    clearTimeout(this.#timer);
    for (const next of this.#waiting) {
      if (next.method === 'GET' ? hasChange(this.#writing) : this.#writing.size > 0) return;
      const waitMs = next.overdueAt - performance.now();
      if (changesValue(next) && this.#reading.size > 0 && waitMs > 0) {
        this.#timer = setTimeout(() => this.#advance(), waitMs);
        return;
      }
      const replaced = next.method === 'GET' ? [] : this.#seriesFrom(next);
      void this.#send(replaced.pop() ?? next, replaced);
      // The replaced writes wait for the outcome, and later calls wait behind them.
      if (replaced.length > 0) return;
    }
    if (this.#reading.size + this.#writing.size === 0) this.#onUnneeded();
  }

  /**
   * Returns the oldest waiting call, which is a write, and the following writes up to the last one that can
   * replace all of them. Only that one has to be sent, so a burst of equal writes takes two round trips.
   */
  #seriesFrom(first: Entry): Entry[] {
    const writes: Entry[] = [];
    let [length, isUniform, hasOneMethod, mustVerify, mustName] = [0, true, true, false, false];
    for (const call of this.#waiting) {
      isUniform &&= call.method === 'GET' ? !changesValue(first) : hasSameForm(call, first);
      if (call.method === 'GET') continue;
      if (!isUniform && performance.now() < call.overdueAt) break;
      writes.push(call);
      hasOneMethod &&= call.method === first.method;
      mustVerify ||= Boolean(call.verify);
      mustName ||= Boolean(call.owner);
      const losesNothing = (call.verify || !mustVerify) && (call.owner || !mustName);
      if ((hasOneMethod || call.method === 'PUT') && losesNothing) length = writes.length;
    }
    return writes.slice(0, length);
  }

  async #send(call: Entry, replaced: Entry[] = []): Promise<void> {
    const running = call.method === 'GET' ? this.#reading : this.#writing;
    this.#waiting.delete(call);
    running.add(call);
    const takeAll = (): Entry[] => [...replaced.filter((each) => this.#waiting.delete(each)), call];
    try {
      const result = await call.send(() => this.#closes > call.closesBefore);
      for (const each of takeAll()) each.resolve(hasSameForm(each, call) ? result : result && REPLACED);
      // The calls for a closed key have the same effect in any order, so none waits for a write that hangs.
      if (call.final) for (const next of this.#waiting) void this.#send(next);
      if (call.final) this.#onUnneeded();
    } catch (error) {
      // If this write was certainly not applied, the replaced ones get their own turn.
      const mayBeApplied = error instanceof KaskUnavailable && error.outcomeUnknown;
      for (const each of mayBeApplied ? takeAll() : [call]) each.reject(error);
    }
    running.delete(call);
    this.#advance();
  }

  #giveUp(call: Entry): void {
    if (!this.#waiting.delete(call)) return;
    call.reject(new KaskUnavailable(`${call.method} failed: timeout behind another call for its key`, false));
    this.#advance();
  }
}

/** A renewal keeps the value, so reads and renewals do not wait for each other. */
const changesValue = ({ method }: Call): boolean => method === 'PUT' || method === 'DELETE';
const hasChange = (calls: Set<Call>): boolean => calls.values().some(changesValue);

/** Of two writes of the same form, the later one leaves no trace of the earlier one, and has its result. */
const hasSameForm = (a: Call, b: Call): boolean =>
  a.method === b.method && a.ttl === b.ttl && !a.verify === !b.verify && a.owner?.name === b.owner?.name;
