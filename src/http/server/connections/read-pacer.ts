import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { HttpConnection } from './connection.js';

/**
 * How many busy connections are read in one turn of the event loop. With a quarter of a core, such a turn
 * takes about a tenth of a second. Fewer would cost throughput, because the statements of a turn share their
 * writes to Cassandra.
 */
export const READS_PER_TURN = 32;

/**
 * Keeps the turns of the event loop short while many open connections are busy.
 *
 * In one turn, Node.js reads every connection that has a request, but accepts only one new connection on each
 * port. Without spare CPU time, a turn can take seconds, and probes time out, even on the management port.
 *
 * So once a turn has more than READS_PER_TURN requests, connections pause after their response. Each turn
 * resumes that many of them, the oldest first. The next request of a paused connection waits in the kernel,
 * where it costs no CPU time. A request that has been read never waits here, nor does the first request of a
 * connection.
 *
 * Internal of Node.js: the server reads no request from a paused socket. Test: cpu-shortage.e2e-spec.ts,
 * "leave turns of the event loop for new connections".
 */
export class ReadPacer {
  /** The oldest first. */
  private readonly paused: Socket[] = [];
  private requestsInTurn = 0;
  private endOfTurn: NodeJS.Immediate | undefined;

  get hasPaused(): boolean {
    return this.paused.length > 0;
  }

  /**
   * Counts a request, and pauses its connection after the response if necessary. Call this for each request,
   * after `connection.begin`.
   */
  pace(response: ServerResponse, connection: HttpConnection): void {
    this.scheduleEndOfTurn();
    if (++this.requestsInTurn <= READS_PER_TURN && !this.hasPaused) return;
    const { socket } = response.req;
    response.once('close', () => {
      // With TLS, the next request may have begun already. Node.js does not read a paused socket, so
      // `isStillConnected` would miss a close.
      if (!socket.writable || connection.requestsInFlight > 0) return;
      this.paused.push(socket.pause());
      this.scheduleEndOfTurn();
    });
  }

  private scheduleEndOfTurn(): void {
    this.endOfTurn ??= setImmediate(() => {
      this.endOfTurn = undefined;
      this.requestsInTurn = 0;
      for (const socket of this.paused.splice(0, READS_PER_TURN)) socket.resume();
      if (this.hasPaused) this.scheduleEndOfTurn();
    });
  }
}
