import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { finished } from 'node:stream';
import { TLSSocket } from 'node:tls';
import type { Counter } from 'prom-client';
import type { CloseReason } from './close-reasons.js';
import type { LimitedConnection } from './connection-limits.js';
import type { Problem } from './problem.js';
import { type BudgetedConnection, type RequestBudget, RequestMemory } from './request-budget.js';

/**
 * Maximum requests per connection that have arrived and are not answered. Reading stops while a request waits, so only
 * requests that arrive in one read of at most 64 KiB can exceed it.
 */
const MAX_IN_FLIGHT = 100;

/** How long a client may take to read a response, in milliseconds, from the first check that finds it written and unread. */
const READ_TIMEOUT_MS = 30_000;

/**
 * How long a client may continue to send a request body after the response, in milliseconds. Closing at once would reset the
 * connection while the client still writes, and it might never see the response.
 */
const LINGER_MS = 5_000;

/** The connection stays open after a refused request whose body has at most this many bytes. */
const MAX_DISCARDED_BYTES = 64 * 1024;

/** Event of a response whose request may be served now. */
const TURN = Symbol('turn');

export interface ConnectionOptions {
  isTls: boolean;
  isManagement: boolean;
  isKeepAliveOff: boolean;
  /** Counts closed connections by reason. */
  closed: Counter<'reason'>;
  budget: RequestBudget;
}

/** Calls back when the handler of a request has ended its response, which may be after the client has disconnected. */
export function afterHandler(response: ServerResponse, callback: () => void): void {
  if (response.writableEnded) callback();
  else response.once('prefinish', callback);
}

/** Whether the service has ended the stream, but the client has not read all of it. */
const isUnread = (stream?: Socket | ServerResponse) => stream?.writableEnded && !stream.writableFinished;

/** The connection of a client, from before its TLS handshake until it is closed. */
export class HttpConnection implements LimitedConnection, BudgetedConnection {
  requestsInFlight = 0;
  idleSince = performance.now();
  /** Expiry of the client certificate, in milliseconds since the epoch. */
  trustedUntil = Infinity;
  /** Undefined on a Unix socket. */
  readonly address: string | undefined;
  /** Whether the connection was opened on the management port. */
  readonly isManagement: boolean;

  private readonly memory: RequestMemory;
  private isKeepAliveOff: boolean;
  private hasPaused = false;
  private isTurnDelayed = false;
  /** `socket.bytesRead` when the latest request arrived. */
  private bytesRead = -1;
  /** The response that is being made, or was made last; undefined if the connection is idle. Pipelined requests wait behind it. */
  private current: ServerResponse | undefined;
  /** The response to the request that arrived last; undefined if the connection is idle. */
  private latest: ServerResponse | undefined;
  /** Why the body of the current request will not arrive, and the reader that waits for it. */
  private bodyFault: Problem | undefined;
  private abortBody: ((problem: Problem) => void) | undefined;
  /** The response to bytes that could not be parsed. The connection is closed after it. */
  private finalResponse: string | undefined;
  /** A complete response that the client has not read yet, and when a check first found it. */
  private unread: { written: ServerResponse | Socket; since: number } | undefined;

  /** @param socket is replaced by the TLS socket after the handshake */
  constructor(
    public socket: Socket,
    private readonly options: ConnectionOptions,
  ) {
    this.address = socket.remoteAddress;
    this.isManagement = options.isManagement;
    this.isKeepAliveOff = options.isKeepAliveOff;
    this.memory = new RequestMemory(options.budget, this);
  }

  /** Whether the service works on a request, even if its client has disconnected. */
  get isBusy(): boolean {
    const { current } = this;
    return current !== undefined && current.req.complete && !current.writableEnded;
  }

  get isWaitingForClient(): boolean {
    return !this.isBusy && !this.socket.destroyed;
  }

  /** Whether the client has shown a certificate, or may still do so in a handshake that has begun. */
  get mayHaveCertificate(): boolean {
    if (!this.options.isTls) return false;
    return !(this.socket instanceof TLSSocket) || this.socket.getPeerX509Certificate() !== undefined;
  }

  /** Node may send a response before it parses the next request of the same read. */
  private get isNextPipelined(): boolean {
    return this.requestsInFlight > 0 || this.socket.bytesRead === this.bytesRead;
  }

  /** Reserves memory for a request whose head has arrived. Returns false if the request has to be refused. */
  admit(request: IncomingMessage): boolean {
    if (!this.socket.writable || this.requestsInFlight >= MAX_IN_FLIGHT) return false;
    this.memory.keepLatest(this.requestsInFlight);
    return this.memory.addRequest(request, this.isNextPipelined);
  }

  /** Reserves memory for the current response, or closes the connection. */
  reserveResponse(length: number): void {
    if (!this.memory.addResponse(length)) this.close('memory');
  }

  /** Has to be called when the socket is closed. Calls back when the service no longer works on a request. */
  release(callback: () => void): void {
    const release = (): void => {
      this.memory.keepLatest(0);
      callback();
    };
    if (this.current) afterHandler(this.current, release);
    else release();
  }

  /** Has to be called for each admitted request. */
  begin(response: ServerResponse): void {
    const isPipelined = this.isNextPipelined;
    this.bytesRead = this.socket.bytesRead;
    this.requestsInFlight++;
    this.idleSince = performance.now();
    response.once('close', () => this.end());
    if (isPipelined) this.stopReading();
    const previous = this.latest;
    this.latest = response;
    if (this.isKeepAliveOff) response.shouldKeepAlive = false;
    if (!previous || previous.closed) this.startNext(response, isPipelined);
    else previous.once('close', () => this.startNext(response, true));
  }

  /**
   * Calls `start` when the previous response is sent. Node emits pipelined requests all at once, but a read after a write
   * has to see it (RFC 9112 section 9.3.2).
   */
  awaitTurn(response: ServerResponse, start: () => void): void {
    if (this.current === response && !this.isTurnDelayed) start();
    else response.once(TURN, start);
  }

  /** Calls back if the body of the current request is malformed or too slow, even if that was found before this call. */
  onBodyFault(abort: (problem: Problem) => void): void {
    if (this.bodyFault) abort(this.bodyFault);
    else this.abortBody = abort;
  }

  /** Reports a fault to the reader of the current body. Returns false unless a request with an incomplete body awaits its response. */
  failBody(problem: Problem): boolean {
    const { current } = this;
    if (!current || current.req.complete || current.headersSent) return false;
    current.shouldKeepAlive = false;
    this.bodyFault ??= problem;
    this.abortBody?.(problem);
    return true;
  }

  /**
   * Drops the unread body of a request; call it before an error response. If the body may be large, the connection is closed after
   * the response: only its sending side at first, so that the client can send the rest (RFC 9112 section 9.6).
   */
  discardBody(body: IncomingMessage, response: ServerResponse): void {
    const { 'transfer-encoding': coding, 'content-length': length = 0 } = body.resume().headers;
    if (body.complete || (coding === undefined && Number(length) <= MAX_DISCARDED_BYTES)) return;
    response.shouldKeepAlive = false;
    const { socket } = this;
    const closeBoth = socket.destroySoon.bind(socket);
    // Node calls this when a response with `Connection: close` is written, and closeIfIdleSince may repeat it.
    socket.destroySoon = () => void socket.end();
    response.once('close', () => finished(body, closeBoth));
    const timeout = setTimeout(() => socket.destroy(), LINGER_MS).unref();
    socket.once('close', () => clearTimeout(timeout));
  }

  /**
   * Answers bytes that could not be parsed, and closes the connection. The response comes after those to all earlier
   * requests (RFC 9112 section 9.3.2), as a client that counts responses would mistake it for one of them. Returns false if
   * there is such a response already: Node reports the same fault again for each packet.
   */
  sendFinalResponse(text: string): boolean {
    if (this.finalResponse !== undefined) return false;
    this.finalResponse = text;
    if (this.requestsInFlight === 0) this.writeFinalResponse();
    return true;
  }

  closeAfterNextResponse(): void {
    this.isKeepAliveOff = true;
    if (this.latest && !this.latest.headersSent) this.latest.shouldKeepAlive = false;
  }

  close(reason: CloseReason): void {
    if (this.socket.destroyed) return;
    this.options.closed.inc({ reason });
    this.socket.destroy();
  }

  /** Closes the connection if its last request was before `time` (of `performance.now()`). */
  closeIfIdleSince(time: number): void {
    if (this.requestsInFlight > 0 || this.idleSince > time) return;
    if (this.socket.writable) this.options.closed.inc({ reason: 'idle' });
    this.socket.destroySoon();
  }

  /** Has to be called at intervals. */
  closeIfSlowReader(now: number): void {
    const written = [this.socket, this.current].find(isUnread);
    if (!written) this.unread = undefined;
    else if (this.unread?.written !== written) this.unread = { written, since: now };
    else if (now - this.unread.since >= READ_TIMEOUT_MS) this.close('slow_reader');
  }

  /**
   * Stops reading while a pipelined request waits, so that a client that does not read its responses costs no more
   * memory. Node resumes the socket after each request and during a body, so a listener pauses it again.
   */
  private stopReading(): void {
    const { socket } = this;
    if (!this.hasPaused) socket.on('resume', () => this.keepPaused());
    this.hasPaused = true;
    socket.pause();
  }

  /**
   * `resume()` starts reading a tick later, even if `pause()` was called in between. Another `pause()` then does nothing,
   * so the event itself has to stop Node's HTTP server from reading.
   */
  private keepPaused(): void {
    const { socket } = this;
    if (this.requestsInFlight > 1 || this.isTurnDelayed) socket.pause();
    if (socket.isPaused()) socket.emit('pause');
  }

  private end(): void {
    this.requestsInFlight--;
    this.abortBody = undefined;
    this.idleSince = performance.now();
    // Without its last request and response, an idle connection needs 40 % less heap.
    if (this.latest?.closed && this.latest.req.complete && !this.isBusy) {
      this.current = this.latest = undefined;
      this.memory.keepLatest(0);
    }
    if (this.requestsInFlight === 1) this.socket.resume();
    if (this.finalResponse !== undefined && this.requestsInFlight === 0) this.writeFinalResponse();
  }

  private startNext(response: ServerResponse, isPipelined: boolean): void {
    if (response.closed) return;
    if (!this.socket.writable) {
      // Requests after the last response are dropped (RFC 9112 section 9.6). Node closes only the response that has the
      // socket; those behind it would count as in flight forever.
      if (!response.socket) process.nextTick(() => response.emit('close'));
    } else if (this.finalResponse !== undefined && !response.req.complete) {
      // The unparsable bytes are in the body of this request.
      this.socket.end(this.finalResponse);
    } else {
      this.current = response;
      this.memory.keepLatest(this.requestsInFlight);
      if (isPipelined) this.delayTurn(response);
    }
  }

  /** In the same turn of the event loop, all pipelined requests would be served before those of other clients. */
  private delayTurn(response: ServerResponse): void {
    this.isTurnDelayed = true;
    setImmediate(() => {
      this.isTurnDelayed = false;
      this.idleSince = performance.now();
      if (this.requestsInFlight === 1) this.socket.resume();
      response.emit(TURN);
    });
  }

  /** If the unparsable bytes are in the body of a request that has its response, there is no second one. */
  private writeFinalResponse(): void {
    if (!this.socket.writable) return;
    this.socket.end(this.latest?.req.complete === false ? '' : (this.finalResponse as string));
  }
}
