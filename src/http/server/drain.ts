import { once } from 'node:events';
import type { Server } from 'node:http';
import { Server as TcpServer } from 'node:net';
import { setImmediate as endOfTurn, setTimeout as sleep } from 'node:timers/promises';
import type { ConnectionsService } from './connections/connections.service.js';
import type { ReadPacer } from './connections/read-pacer.js';

/** How often idle connections are closed while the server drains. */
const CLOSE_IDLE_EVERY_MS = 50;

export interface IdleOptions {
  /**
   * Idle connections stay open until no request has arrived for this long. It is also the time limit for
   * accepting the connections that wait in the kernel.
   */
  quietMs?: number;
  /** Ends the wait for idle connections. */
  signal?: AbortSignal;
}

interface DrainOptions extends IdleOptions {
  timeoutMs: number;
  requestTimeoutMs: number;
  connections: ConnectionsService;
  pacer: ReadPacer;
}

/**
 * Stops accepting connections, and waits until all of them are closed, or at most `timeoutMs`. Resolves with
 * the number of requests that were cut off.
 *
 * Each connection is closed after its next response. Idle connections are closed last, because that fails a
 * request that is just being sent.
 */
export async function drain(server: Server, options: DrainOptions): Promise<number> {
  const { connections, pacer, quietMs = 0, signal } = options;
  const endsAt = performance.now() + options.timeoutMs;
  // A request that arrives later might not finish before the timeout.
  const latestCloseAt = endsAt - options.requestTimeoutMs;
  await acceptWaiting(server, Math.min(performance.now() + quietMs, latestCloseAt));
  connections.closeAfterNextResponses();
  let lastRequestAt = performance.now();
  server.on('request', () => (lastRequestAt = performance.now()));
  let wasQuiet = false;
  const closeIdleIfQuiet = (): void => {
    const isDue = performance.now() >= Math.min(lastRequestAt + quietMs, latestCloseAt);
    // A paused connection looks idle, but its next request may be waiting in the kernel.
    const isQuiet = (isDue || signal?.aborted === true) && !pacer.hasPaused;
    // Waits for a second check, because a connection that has just been resumed has not been read yet.
    if (isQuiet && wasQuiet) connections.closeIdle();
    wasQuiet = isQuiet;
  };
  // After a stall, a timer runs before Node.js reads the waiting requests. `setImmediate` delays the check
  // until it has read them.
  const closeIdle = setInterval(() => setImmediate(closeIdleIfQuiet), CLOSE_IDLE_EVERY_MS);
  // `close` of http.Server would also cut off responses that clients are still reading, and stop checking the
  // time limits of requests.
  // Internal of Node.js: `close` of net.Server works on an HTTP server. Test: shutdown.e2e-spec.ts, "sends
  // the rest of a response to a client that reads slowly".
  TcpServer.prototype.close.call(server);
  const timeout = sleep(Math.max(endsAt - performance.now(), 0), undefined, { ref: false });
  await Promise.race([once(server, 'close'), timeout]);
  clearInterval(closeIdle);
  const { requestsInFlight } = connections;
  server.closeAllConnections();
  return requestsInFlight;
}

/**
 * Resolves when no connection waits to be accepted, or at `until`, a time of `performance.now()`. Connections
 * wait after a stall, and closing the listener would reset them with their requests.
 *
 * Internal of Node.js: a waiting connection is accepted within two turns of the event loop. Test:
 * application/stop.e2e-spec.ts, "applies the logouts on connections that still wait to be accepted".
 */
async function acceptWaiting(server: Server, until: number): Promise<void> {
  let hasAccepted = true;
  server.on('connection', () => (hasAccepted = true));
  while (hasAccepted && performance.now() < until) {
    hasAccepted = false;
    // Node.js accepts one connection in each turn of the event loop. The current turn may be past that step.
    await endOfTurn();
    await endOfTurn();
  }
}
