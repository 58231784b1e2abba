import { AsyncResource } from 'node:async_hooks';
import { DeadlineQueue } from './deadline-queue.js';
import { KaskUnavailable } from './errors.js';
import type { KaskRequest } from './responses.js';

/** One request of a call. */
export interface Attempt<Response> {
  method: KaskRequest['method'];
  /** The time of `performance.now()` at which the call times out. */
  endsAt: number;
  /**
   * Takes an idle connection or begins to open one, before it returns. Settles by `endsAt`, and never throws
   * synchronously.
   */
  send(onConnected: () => void): Promise<Response>;
}

interface Waiting {
  method: KaskRequest['method'];
  endsAt: number;
  start(): void;
  reject(error: Error): void;
}

/** Maximum number of handshakes in progress. Deletes may start as many again. */
const HANDSHAKES = 8;
/** The same while none completes in a silence. A paused process has to work off each abandoned one later. */
const HANDSHAKES_IN_SILENCE = 2;
/** To a distant service, more handshakes run at once: one for each 2 ms that the quickest one has taken. */
const MS_PER_HANDSHAKE = 2;
/** Maximum number of handshakes in progress, including the ones that later handshakes have overtaken. */
const ALL_HANDSHAKES = 64;
/** The service is silent if it has answered no running request for this long, plus its response time. */
const SILENCE_MS = 300;
/** A backlog gets this many connections at once. More would make a busy process no faster. */
const BACKLOG_CONNECTIONS = 32;
/** This many requests are a backlog, if they wait or if no response has followed them. */
const BACKLOG_REQUESTS = 32;
/** The interval at which waiting calls expire, and at which a backlog with new calls gets a connection. */
const TICK_MS = 50;
/** With fewer responses in an interval, a backlog is slow, and gets several connections. */
const SLOW_RESPONSES = 16;
/**
 * The storage is slow if a response takes this long, and this many times as long as a handshake. A lack of
 * CPU time slows both, and more connections would make it worse.
 */
const SLOW_RESPONSE_MS = 100;
const SLOW_STORAGE_RATIO = 10;
/** A call is likely to succeed if it has this much time left, plus twice the latest response time. */
const MARGIN_MS = 100;
/**
 * A delete goes before the calls that end up to this much earlier. Without a limit, a bulk of deletes with a
 * long timeout would fail all pages.
 */
const DELETE_LEAD_MS = 3_000;

/**
 * Returns the error of a request whose call has timed out before it got a connection.
 *
 * @param latest why the latest attempt to connect has failed
 */
export function notSent(method: string, latest?: KaskUnavailable): KaskUnavailable {
  const cause = latest ? `. Before that, a ${latest.message}` : '';
  return new KaskUnavailable(`${method} failed: timeout while waiting for a connection${cause}`, false);
}

/**
 * Decides when a request is sent, and whether it may open a connection. A request waits at most until the
 * timeout of its call, which bounds the queues.
 *
 * With a connection for each call, or for each that has waited long, a burst or a pause would cause more TLS
 * handshakes than the event loop can finish. A fixed `maxSockets` loses logouts instead: while Kask pauses,
 * reads occupy all connections. The price of waiting is that storage which suddenly delays every response by
 * nearly half of the timeout looks like a pause, so calls fail until the pool has grown.
 */
export class Scheduler {
  readonly #hasIdleConnection: () => boolean;
  readonly #deletes = new DeadlineQueue<Waiting>();
  readonly #others = new DeadlineQueue<Waiting>();
  /** The serial numbers of the requests whose handshake is in progress. */
  readonly #handshakes = new Set<number>();
  #lastStarted = 0;
  /** The highest serial number of a request that has completed a handshake. */
  #lastConnected = 0;
  /** The completed handshakes: their number, the end and duration of the latest, and the least duration. */
  #connected = { count: 0, at: -Infinity, latestMs: 0, quickestMs: Infinity };
  /** The value of `#lastStarted` at the latest response. */
  #startedAtResponse = 0;
  #running = 0;
  /** The requests that have begun to wait in this interval, and the responses in it. */
  #tick = { arrivals: 0, responses: 0 };
  /** Whether the backlog was slow in the previous interval, although the service has answered. */
  #isBacklogSlow = false;
  #responseTimeMs = 0;
  /** The time of the latest response or refused connection, or of the first request after a time without. */
  #unansweredSince = 0;
  /** The error of the latest attempt to connect; undefined if it has succeeded. */
  #connectError?: KaskUnavailable;
  /** Runs while requests wait, so that no request depends on another one to wake it. */
  #ticker?: NodeJS.Timeout;

  constructor(hasIdleConnection: () => boolean) {
    this.#hasIdleConnection = hasIdleConnection;
  }

  /** Sends a request in its turn. Rejects with KaskUnavailable if the timeout of its call comes first. */
  run<Response>(attempt: Attempt<Response>): Promise<Response> {
    const { method, endsAt } = attempt;
    if (this.#waiting === 0) {
      const now = performance.now();
      if (this.#running === 0) this.#unansweredSince = now;
      if (now < endsAt && this.#hasIdleConnection()) return this.#send(attempt);
    }
    return new Promise((resolve, reject) => {
      // Another call starts this request. Error trackers must not attribute it to the page of that call.
      const caller = new AsyncResource('KaskCall');
      const start = (): void => resolve(caller.runInAsyncScope(() => this.#send(attempt)));
      (method === 'DELETE' ? this.#deletes : this.#others).add({ method, endsAt, start, reject });
      this.#tick.arrivals++;
      this.#advance(this.#mayAddConnection(method) ? 1 : 0);
    });
  }

  get #waiting(): number {
    return this.#deletes.size + this.#others.size;
  }

  /** Returns whether a new request may enlarge the pool, which then follows the rate of calls. */
  #mayAddConnection(method: KaskRequest['method']): boolean {
    return this.#mayBePaused() ? method === 'DELETE' : this.#waiting < BACKLOG_REQUESTS;
  }

  /**
   * Returns whether the waiting requests may open any number of connections. Only a delete gains from being
   * sent to a paused process, which applies it even after its timeout. Other requests would wait longer in
   * the kernel than here, because a busy process accepts connections slowly.
   */
  #gainsFromConnections(): boolean {
    if (this.#mayBePaused()) return this.#isSilent() && this.#deletes.size > 0;
    return this.#isBacklogSlow && this.#isStorageSlow();
  }

  #isStorageSlow(): boolean {
    return this.#responseTimeMs >= Math.max(SLOW_RESPONSE_MS, SLOW_STORAGE_RATIO * this.#connected.latestMs);
  }

  async #send<Response>(attempt: Attempt<Response>): Promise<Response> {
    const serial = ++this.#lastStarted;
    if (!this.#hasIdleConnection()) this.#handshakes.add(serial);
    this.#running++;
    let sentAt = performance.now();
    try {
      const response = await attempt.send(() => {
        if (!this.#handshakes.delete(serial)) return;
        const at = performance.now();
        const { count, quickestMs } = this.#connected;
        const latestMs = at - sentAt;
        this.#connected = { count: count + 1, at, latestMs, quickestMs: Math.min(quickestMs, latestMs) };
        this.#connectError = undefined;
        sentAt = at;
        this.#lastConnected = Math.max(this.#lastConnected, serial);
        this.#advance();
      });
      this.#unansweredSince = performance.now();
      this.#responseTimeMs = this.#unansweredSince - sentAt;
      this.#startedAtResponse = this.#lastStarted;
      this.#tick.responses++;
      return response;
    } catch (error) {
      if (this.#handshakes.has(serial) && error instanceof KaskUnavailable) {
        const now = performance.now();
        this.#connectError = error;
        // A refusal is no silence. With fewer handshakes, calls would wait instead of failing at once.
        if (now < Math.min(sentAt + SILENCE_MS, attempt.endsAt - MARGIN_MS)) this.#unansweredSince = now;
      }
      throw error;
    } finally {
      this.#handshakes.delete(serial);
      this.#running--;
      this.#advance();
    }
  }

  /** @param extraConnections how many connections may be opened beyond `BACKLOG_CONNECTIONS` */
  #advance(extraConnections = 0): void {
    if (this.#waiting === 0) return;
    const now = performance.now();
    for (const queue of [this.#deletes, this.#others])
      for (const expired of queue.takeUntil(now)) expired.reject(notSent(expired.method, this.#connectError));

    while (this.#waiting > 0 && this.#hasIdleConnection()) this.#takeForIdleConnection(now)?.start();

    while (this.#running < BACKLOG_CONNECTIONS || extraConnections-- > 0 || this.#gainsFromConnections()) {
      const next = this.#takeForHandshake();
      if (!next) break;
      next.start();
    }
    this.#updateTicker();
  }

  #takeForIdleConnection(now: number): Waiting | undefined {
    if (this.#deletes.firstEndsAt <= this.#others.firstEndsAt + DELETE_LEAD_MS)
      return this.#deletes.takeAfter(now);
    // A request that times out costs its connection. Only a delete is worth that, because it still applies.
    return this.#others.takeAfter(now + MARGIN_MS + 2 * this.#responseTimeMs);
  }

  /** Returns the request with the most time left, because a timeout would end the handshake too. */
  #takeForHandshake(): Waiting | undefined {
    if (this.#handshakes.size >= ALL_HANDSHAKES) return undefined;
    // An overtaken handshake has probably reached a silent process behind a load balancer, and costs nothing.
    const inProgress = [...this.#handshakes].filter((serial) => serial > this.#lastConnected).length;
    const limit = this.#handshakeLimit();
    if (inProgress >= 2 * limit) return undefined;
    return this.#deletes.takeLast() ?? (inProgress < limit ? this.#others.takeLast() : undefined);
  }

  #handshakeLimit(): number {
    const { count, at, quickestMs } = this.#connected;
    if (this.#isSilent() && performance.now() - at >= SILENCE_MS) return HANDSHAKES_IN_SILENCE;
    // The first handshakes of a process are slow at any distance.
    return count < BACKLOG_CONNECTIONS ? HANDSHAKES : Math.max(HANDSHAKES, quickestMs / MS_PER_HANDSHAKE);
  }

  #mayBePaused(): boolean {
    return this.#isSilent() || this.#lastStarted - this.#startedAtResponse >= BACKLOG_REQUESTS;
  }

  #isSilent(): boolean {
    return performance.now() - this.#unansweredSince >= SILENCE_MS + this.#responseTimeMs;
  }

  #updateTicker(): void {
    if (this.#waiting === 0) {
      clearInterval(this.#ticker);
      this.#ticker = undefined;
      this.#isBacklogSlow = false;
    } else if (!this.#ticker) {
      this.#tick = { arrivals: 0, responses: 0 };
      this.#ticker = setInterval(() => {
        const { arrivals, responses } = this.#tick;
        this.#tick = { arrivals: 0, responses: 0 };
        const fallsBehind = arrivals > responses && this.#isStorageSlow();
        const isSilent = this.#isSilent();
        this.#isBacklogSlow = !isSilent && (responses < SLOW_RESPONSES || fallsBehind);
        if (isSilent) this.#advance(HANDSHAKES_IN_SILENCE);
        else this.#advance(this.#isBacklogSlow ? HANDSHAKES : Math.min(arrivals, 1));
      }, TICK_MS);
    }
  }
}
