import { once } from 'node:events';
import http, { type ClientRequest, type IncomingMessage } from 'node:http';
import https from 'node:https';
import type { Socket } from 'node:net';
import { urlToHttpOptions } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import { KaskUnavailable } from './errors.js';
import { parseCertificates } from './pem.js';
import type { KaskRequest, KaskResponse } from './responses.js';
import { notSent, Scheduler } from './scheduler.js';
import { startRequest } from './start-request.js';
import { type ClientTls, mergeTls, parseTls } from './tls-options.js';

/** When a call ends. */
export interface Deadline {
  signal: AbortSignal;
  /** The time of `performance.now()` at which `signal` aborts. */
  endsAt: number;
}

/** For the TCP and TLS handshakes together. TCP repeats a lost packet after one second. */
const CONNECT_TIMEOUT_MS = 1_200;
/**
 * A request fails if the server closes the idle connection just when the request is sent. HAProxy closes one
 * after 10 s with the common setting `timeout http-keep-alive 10s`, the chart's sidecar after 15 s at the
 * earliest, and Kask after 72 s.
 */
const IDLE_TIMEOUT_MS = 8_000;
const AGENT_OPTIONS = { keepAlive: true, timeout: IDLE_TIMEOUT_MS };
/** The error codes if the server closes the connection during or after the TLS handshake. */
const CLOSED = /^(ECONNRESET|EPIPE|ERR_SSL_.*_ALERT_.*)$/;

/** Persistent connections to the service. `fetch` in Node.js does not support client certificates. */
export class Connections {
  // Private fields: inspect() does not show them. A socket contains the path of its request, and with it the
  // session key.
  readonly #options: http.RequestOptions & { agent: http.Agent };
  readonly #scheduler = new Scheduler(() => this.#hasIdle());
  /** The time of `performance.now()` at which each connection has delivered its latest response. */
  readonly #answeredAt = new WeakMap<Socket, number>();
  #tls: ClientTls = {};

  constructor(url: URL) {
    const { hostname, port, protocol } = urlToHttpOptions(url);
    const agent = new (protocol === 'https:' ? https : http).Agent(AGENT_OPTIONS);
    this.#options = { protocol, hostname, port, path: url.pathname, agent };
  }

  /** Throws a TypeError, and changes nothing, if the resulting options are invalid. */
  setSecureContext(changes: ClientTls): void {
    if (this.#options.protocol !== 'https:') throw new TypeError('The option tls needs a URL with https:');
    const tls = mergeTls(this.#tls, changes);
    if (isDeepStrictEqual(tls, this.#tls)) return;
    // The connections and the TLS sessions of the previous agent would keep the previous certificate. Its
    // requests in flight finish, and their connections end at the idle timeout.
    const agent = new https.Agent({ ...AGENT_OPTIONS, ...parseTls(tls) });
    this.#closeIdle();
    this.#options.agent = agent;
    this.#tls = tls;
  }

  /** Sends a request in its turn, and reads its response. Rejects with KaskUnavailable if none arrives. */
  send(call: KaskRequest, { signal, endsAt }: Deadline): Promise<KaskResponse> {
    const send = (onConnected: () => void): Promise<KaskResponse> =>
      this.#exchange(call, signal, onConnected);
    return this.#scheduler.run({ method: call.method, endsAt, send });
  }

  close(): void {
    this.#options.agent.destroy();
  }

  async #exchange(call: KaskRequest, signal: AbortSignal, onConnected: () => void): Promise<KaskResponse> {
    const { method } = call;
    if (signal.aborted) throw notSent(method);
    const startedAt = performance.now();
    const request = startRequest({ ...this.#options, signal }, call);
    let connection: Socket | undefined;
    watchConnection(request, (socket) => {
      connection = socket;
      onConnected();
    });
    try {
      const [response] = (await once(request, 'response')) as [IncomingMessage];
      const chunks = (await response.toArray()) as Buffer[];
      if (connection) this.#answeredAt.set(connection, performance.now());
      return { status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks) };
    } catch (error) {
      // A firewall that has forgotten one connection has usually forgotten the other idle ones, and each
      // would fail one more call. If no connection can be opened, as when DNS fails, only idle ones work.
      if (connection) this.#closeIdle(startedAt);
      const isOutcomeUnknown = method !== 'GET' && connection !== undefined;
      const hint = request.reusedSocket || signal.aborted ? '' : this.#certificateHint(error);
      throw new KaskUnavailable(`${method} failed: ${reason(error, signal)}${hint}`, isOutcomeUnknown);
    }
  }

  /** The agent lists a destroyed socket until its event `close`. All requests have the same pool. */
  #idle(): Socket[] {
    return Object.values(this.#options.agent.freeSockets)[0] ?? [];
  }

  #hasIdle(): boolean {
    return this.#idle().some(({ destroyed }) => !destroyed);
  }

  /** Closes the idle connections, except those that have delivered a response after the given time. */
  #closeIdle(unlessAnsweredAfter = Infinity): void {
    for (const socket of this.#idle())
      if ((this.#answeredAt.get(socket) ?? 0) <= unlessAnsweredAfter) socket.destroy();
  }

  /**
   * Returns a sentence to append to the error of a new connection, or ''. The service sends no reason when it
   * refuses a certificate.
   */
  #certificateHint(error: unknown): string {
    const [pem] = [this.#tls.cert].flat();
    if (!pem || !CLOSED.test((error as NodeJS.ErrnoException).code ?? '')) return '';
    const expiry = new Date(parseCertificates(String(pem))[0]?.validTo ?? NaN);
    return expiry.getTime() <= Date.now()
      ? `. The client certificate expired at ${expiry.toISOString()}`
      : '. Kask may have refused the client certificate';
  }
}

/** Calls `onConnected` when the request has an established connection, or ends it after the timeout. */
function watchConnection(request: ClientRequest, onConnected: (socket: Socket) => void): void {
  request.once('socket', (socket) => {
    if (!socket.connecting) return onConnected(socket);
    const giveUp = (): unknown => request.destroy(new Error(`no connection within ${CONNECT_TIMEOUT_MS} ms`));
    const timer = setTimeout(giveUp, CONNECT_TIMEOUT_MS);
    request.once('close', () => clearTimeout(timer));
    socket.once('encrypted' in socket ? 'secureConnect' : 'connect', () => {
      clearTimeout(timer);
      onConnected(socket);
    });
  });
}

/** Only the message: errors of the HTTP parser contain the bytes that it could not parse. */
function reason(error: unknown, signal: AbortSignal): string {
  if (signal.aborted) return 'timeout';
  const { message, code } = error as NodeJS.ErrnoException;
  // An AggregateError for several addresses has no message.
  return message || String(code);
}
