import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { setImmediate as endOfTurn } from 'node:timers/promises';
import type { Counter } from 'prom-client';
import type { CloseReason } from './close-reasons.js';
import type { LimitedConnection } from './connection-limits.js';
import { closeAfter } from '../headers.js';
import { afterHandler, isInProgress, type MemoryBudget } from '../memory/memory-budget.js';
import { ProblemException } from '../../problems/problem.exception.js';
import { discardBody } from '../request-body.js';

/**
 * How long a client may take to read a response, in milliseconds, from the first check that finds it written
 * and unread.
 */
const READ_TIMEOUT_MS = 30_000;

/**
 * The interval at which a connection may be recycled, which means closed after its next response. The chart's
 * sidecar asks clients to reconnect after the same time.
 */
export const RECYCLE_EVERY_MS = 15_000;

/**
 * Estimates of the heap that a request needs: for itself, each header field, and each character of its head
 * or response.
 */
const BYTES_PER_REQUEST = 8 * 1024;
const BYTES_PER_FIELD = 100;
const BYTES_PER_CHARACTER = 3;
/**
 * Maximum memory for the dropped pipelined requests of a connection, which Node.js keeps until the connection
 * is closed. Above this limit, the connection is closed at once, and the client loses the current response.
 */
const MAX_DROPPED_BYTES = 64 * 1024;

const TOO_SLOW = new ProblemException('request_timeout');

export interface ConnectionOptions {
  isTls: boolean;
  isManagement: boolean;
  /** Counts closed connections by reason. */
  closed: Counter<'reason'>;
  /**
   * The memory budget for request heads and for bodies that are text. The values of sessions use
   * BufferBudgetService instead.
   */
  budget: MemoryBudget;
}

/**
 * The connection of a client, from before its TLS handshake until it is closed.
 *
 * Node.js would run all requests that a client sends without waiting for responses (pipelining), and each one
 * takes memory. So a connection executes one request at a time. A pipelined request is dropped, and the
 * connection is closed after the current response. No request is executed after a dropped one, so the client
 * can safely send them again (RFC 9112 section 9.3.2).
 */
export class HttpConnection implements LimitedConnection {
  /**
   * The number of executed requests whose response is not closed yet. It can be 2: with TLS, the next request
   * may arrive before Node.js reports that the previous response is written.
   */
  requestsInFlight = 0;
  idleSince = performance.now();
  /**
   * The next time at which the connection is recycled if recycling is on, by `performance.now()`.
   * It counts from the opening of the connection, so that not all clients reconnect at once.
   */
  recycleAt = performance.now() + RECYCLE_EVERY_MS;
  wasRejected = false;
  /**
   * When trust in the client certificate ends, as Unix time in milliseconds: at its expiry, or at a reload of
   * authorities or permissions. Infinity until either is known.
   */
  trustedUntil = Infinity;
  /**
   * From when the next response closes the connection, so that its client certificate is verified again, by
   * `performance.now()`. Infinity without a certificate.
   */
  reverifyAt = Infinity;
  /** Whether the connection was opened on the management port. */
  readonly isManagement: boolean;
  readonly isTls: boolean;

  private isKeepAliveOff = false;
  /** Whether no further request is executed. */
  private isClosing = false;
  private droppedBytes = 0;
  /** The response to the last request that was executed; undefined if the connection is idle. */
  private response: ServerResponse | undefined;
  /** The socket below TLS, whose reads can contain several records. */
  private readonly tcp: Socket;
  /** The value of `tcp.bytesRead` when the last executed request arrived. */
  private bytesRead = -1;
  /** The memory that is reserved for the last executed request. */
  private reservedBytes = 0;
  /** Why the body of the current request will not arrive. */
  private bodyFault: ProblemException | undefined;
  /** Reports `bodyFault` to the code that reads the body. */
  private abortBody: ((problem: ProblemException) => void) | undefined;
  /** When a check first found that the client has not read a response. */
  private unreadSince: number | undefined;

  /** @param socket is replaced by the TLS socket after the handshake */
  constructor(
    public socket: Socket,
    private readonly options: ConnectionOptions,
  ) {
    this.tcp = socket;
    this.isManagement = options.isManagement;
    this.isTls = options.isTls;
  }

  /** Whether the service works on a request, even if its client has disconnected. */
  get isBusy(): boolean {
    return this.response !== undefined && isInProgress(this.response);
  }

  /**
   * Whether the connection is closed. It also counts as closed if the client has closed only its sending
   * side, because Node.js then sends no response.
   */
  get isClosed(): boolean {
    return this.socket.destroyed || this.socket.readableEnded || this.tcp.destroyed;
  }

  /** The memory that the current request takes from the shared budget; 0 unless its head is large. */
  get budgetedBytes(): number {
    return this.reservedBytes > this.options.budget.options.exemptUpToBytes ? this.reservedBytes : 0;
  }

  /**
   * Whether the client has sent the next request before it could have received the previous response. The
   * bytes read are compared too, because the service may end a response before Node.js has parsed the rest of
   * the same read from the socket.
   */
  private get isNextPipelined(): boolean {
    const isUnanswered = this.response?.writableEnded === false;
    return isUnanswered || this.requestsInFlight > 1 || this.tcp.bytesRead === this.bytesRead;
  }

  /**
   * Registers a request; call this for each one. Returns false if the request must not be executed, because
   * it is pipelined or the connection is closing.
   */
  begin(response: ServerResponse): boolean {
    if (this.isClosing || !this.socket.writable || this.isNextPipelined) {
      this.drop(response.req);
      return false;
    }
    this.response = response;
    this.bytesRead = this.tcp.bytesRead;
    this.reservedBytes = 0;
    this.wasRejected = false;
    this.requestsInFlight++;
    this.idleSince = performance.now();
    response.once('close', () => this.end());
    if (this.isKeepAliveOff) closeAfter(response);
    return true;
  }

  /**
   * Resolves with false if the client's close (FIN or RST) has reached this machine before the call, even if
   * `isClosed` did not show that yet. Call this after the whole request has been read.
   *
   * The close waits in the kernel behind the bytes of the request, and Node.js reads it in the next turn of
   * the event loop. So this method waits for the end of the current turn, and of the next one.
   */
  async isStillConnected(): Promise<boolean> {
    await endOfTurn();
    await endOfTurn();
    return !this.isClosed;
  }

  /** Reserves memory for the head of a request. Returns false if there is not enough. */
  reserveHead(request: IncomingMessage): boolean {
    return this.reserve(estimateHeadBytes(request));
  }

  /**
   * Reserves memory for a request or response body that is a string. Closes the connection if there is not
   * enough.
   */
  reserveText(characters: number): void {
    if (!this.reserve(BYTES_PER_CHARACTER * characters)) this.close('memory');
  }

  /**
   * Calls back once the service no longer works on a request of this connection. Call this when the socket is
   * closed.
   */
  release(callback: () => void): void {
    if (this.response) afterHandler(this.response, callback);
    else callback();
  }

  /**
   * Calls back if the body of the request is malformed or too slow, even if that was found before this call.
   */
  onBodyFault(abort: (problem: ProblemException) => void): void {
    if (this.bodyFault) abort(this.bodyFault);
    else this.abortBody = abort;
  }

  /**
   * Reports a fault to the reader of the body. Returns false unless a request with an incomplete body awaits
   * its response.
   */
  failBody(problem: ProblemException): boolean {
    const { response } = this;
    if (!response || response.req.complete || response.headersSent) return false;
    closeAfter(response);
    this.bodyFault ??= problem;
    this.abortBody?.(problem);
    return true;
  }

  /**
   * Answers bytes that could not be parsed, and closes the connection. Returns false without an answer if the
   * client could mistake the answer for the response to another request.
   */
  sendFinalResponse(text: string): boolean {
    if (this.isClosing || this.isNextPipelined || this.response?.req.complete === false) {
      this.closeAfterResponse();
      return false;
    }
    this.socket.end(text);
    return true;
  }

  closeAfterNextResponse(): void {
    this.isKeepAliveOff = true;
    if (this.response) closeAfter(this.response);
  }

  /** Destroys the socket at once, and counts the reason. Does nothing if the socket is already destroyed. */
  close(reason: CloseReason): void {
    if (this.socket.destroyed) return;
    this.options.closed.inc({ reason });
    this.socket.destroy();
  }

  /** Closes the connection of a slow client whose memory other clients need. */
  evict(): void {
    this.close(this.response?.req.complete === false ? 'slow_request' : 'slow_reader');
    // Drops the body now. Node.js reports the closed connection only after it has read all others.
    this.failBody(TOO_SLOW);
  }

  /** Closes the connection if its last request was before `time` (of `performance.now()`). */
  closeIfIdleSince(time: number): void {
    if (this.requestsInFlight > 0 || this.idleSince > time) return;
    if (this.socket.writable) this.options.closed.inc({ reason: 'idle' });
    this.socket.destroySoon();
  }

  /**
   * Closes the connection if the client has left a response unread for READ_TIMEOUT_MS. Call this at
   * intervals, with the time of `performance.now()`.
   */
  closeIfSlowReader(now: number): void {
    if (this.socket.writableLength === 0) this.unreadSince = undefined;
    else if (now - (this.unreadSince ??= now) >= READ_TIMEOUT_MS) this.close('slow_reader');
  }

  private reserve(moreBytes: number): boolean {
    const { response } = this;
    if (response && !this.options.budget.reserve(response, this.reservedBytes + moreBytes)) return false;
    this.reservedBytes += moreBytes;
    return true;
  }

  /** Discards a request without a response. The client has to send it again on another connection. */
  private drop(request: IncomingMessage): void {
    if (!this.isClosing) this.options.closed.inc({ reason: 'pipelined' });
    this.closeAfterResponse();
    this.droppedBytes += estimateHeadBytes(request);
    if (this.droppedBytes <= MAX_DROPPED_BYTES) discardBody(request, this);
    else this.socket.destroy();
  }

  private closeAfterResponse(): void {
    if (this.isClosing) return;
    this.isClosing = true;
    this.closeAfterNextResponse();
    if (this.requestsInFlight === 0) this.socket.destroySoon();
  }

  private end(): void {
    this.requestsInFlight--;
    this.unreadSince = undefined;
    this.idleSince = performance.now();
    if (this.requestsInFlight > 0) return;
    this.wasRejected = this.response?.statusCode === 503;
    this.abortBody = undefined;
    if (this.isClosing) this.socket.destroySoon();
    // Without its last request and response, an idle connection needs 40 % less heap.
    if (this.response?.req.complete && this.response.writableEnded) this.response = undefined;
  }
}

function estimateHeadBytes({ url = '', rawHeaders }: IncomingMessage): number {
  const characters = rawHeaders.reduce((sum, text) => sum + text.length, url.length);
  return BYTES_PER_REQUEST + (BYTES_PER_FIELD * rawHeaders.length) / 2 + BYTES_PER_CHARACTER * characters;
}
