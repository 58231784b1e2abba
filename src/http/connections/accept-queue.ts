import type { Server } from 'node:net';
import { BACKLOG } from '../server.js';

/**
 * How long the queue may stay occupied before it is shortened. A burst has entered the queue by then, and
 * three times the capacity has left only a second of work in it.
 */
const SHORTEN_AFTER_MS = 500;

/**
 * The length of the shortened queue. A quarter of a core needs about half a second for as many TLS
 * handshakes.
 */
export const SHORT_BACKLOG = 64;

/**
 * How long the queue stays short after it has become empty. Clients repeat an ignored attempt to connect
 * after a second, so a shorter gap does not show that the overload has ended.
 */
const RESTORE_AFTER_MS = 1_000;

/**
 * Shortens the kernel's queue of new TCP connections while the process lacks CPU time.
 *
 * Node.js accepts one connection in each turn of its event loop, the oldest first. A long queue absorbs a
 * burst. But in a lasting overload, connections wait in it for longer than their clients do, and the process
 * works only for clients that have gone.
 *
 * So a queue that has not been empty for SHORTEN_AFTER_MS gets a small backlog. The kernel then ignores the
 * excess, which costs this process nothing. Accepting the excess only to close it can take all its CPU time.
 * Node.js does not report the length of the queue, but a turn without a new connection shows that it is
 * empty.
 *
 * No connection is closed: one that is in the queue stays there, and its request is read.
 *
 * The rule that tells a burst from an overload is that of CoDel in "Fail at Scale" (Maurer, ACM Queue, 2015).
 */
export class AcceptQueue {
  private accepted = 0;
  private isOccupied = false;
  /** Restores the long queue. Undefined unless the queue is short. */
  private restore: NodeJS.Timeout | undefined;

  get isShort(): boolean {
    return this.restore !== undefined;
  }

  /** Call this once, for a TCP server. At a full Unix socket, clients would fail instead of trying again. */
  watch(server: Server): void {
    server.on('connection', () => {
      if (!this.isOccupied) this.checkAfterTurn(server, performance.now());
      this.isOccupied = true;
      this.accepted++;
    });
  }

  private checkAfterTurn(server: Server, occupiedSince: number): void {
    const before = this.accepted;
    setImmediate(() => {
      this.isOccupied = this.accepted > before;
      if (!this.isOccupied) return;
      if (performance.now() - occupiedSince >= SHORTEN_AFTER_MS) this.shorten(server);
      this.checkAfterTurn(server, occupiedSince);
    });
  }

  private shorten(server: Server): void {
    if (this.restore) return void this.restore.refresh();
    setBacklog(server, SHORT_BACKLOG);
    this.restore = setTimeout(() => {
      this.restore = undefined;
      setBacklog(server, BACKLOG);
    }, RESTORE_AFTER_MS).unref();
  }
}

/**
 * Changes the backlog by calling listen(2) again. `server.listen` refuses a second call, so this needs the
 * undocumented `_handle`, which is null once the server is closed.
 */
function setBacklog(
  server: Server & { _handle?: { listen?(backlog: number): number } | null },
  backlog: number,
): void {
  server._handle?.listen?.(backlog);
}
