import { createPrivateKey, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import http, { type ClientRequest, type IncomingMessage } from 'node:http';
import https from 'node:https';
import type { Socket } from 'node:net';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { urlToHttpOptions } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import { KaskUnavailable } from './errors.js';
import type { KaskRequest, KaskResponse } from './responses.js';
import { startRequest } from './start-request.js';

/** Trusted authorities and the client certificate, in PEM, as for node:tls. */
export type ClientTls = Pick<SecureContextOptions, 'ca' | 'cert' | 'key' | 'passphrase'>;

/** For the TCP and TLS handshakes together. TCP repeats a lost packet after one second. */
const CONNECT_TIMEOUT_MS = 1_200;
/**
 * While this many connections are being opened, further calls wait. Most then get a connection that another
 * call has freed, so a burst of calls causes no burst of TLS handshakes (ADR 0033).
 */
const MAX_OPENING = 8;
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
  /** The requests whose connection is not established yet. The service cannot have received them. */
  readonly #opening = new Set<ClientRequest>();
  /** Each function resumes a call that waits for a connection. The oldest is first. */
  readonly #waiting = new Set<() => void>();
  #tls: ClientTls = {};

  constructor(url: URL) {
    const { hostname, port, protocol } = urlToHttpOptions(url);
    const agent = new (protocol === 'https:' ? https : http).Agent(AGENT_OPTIONS);
    this.#options = { protocol, hostname, port, path: url.pathname, agent };
  }

  /** Throws a TypeError, and changes nothing, if the resulting options are invalid. */
  setSecureContext(changes: ClientTls): void {
    if (this.#options.protocol !== 'https:') throw new TypeError('The option tls needs a URL with https:');
    // An undefined part keeps its value. If it erased `ca`, the client would trust the default authorities.
    const given = Object.entries(changes).filter(([, part]) => part !== undefined && part !== null);
    const tls = { ...this.#tls, ...Object.fromEntries(given.map(([name, part]) => [name, copyOf(part)])) };
    if (isDeepStrictEqual(tls, this.#tls)) return;
    // The connections and the TLS sessions of the previous agent would keep the previous certificate. Its
    // requests in flight finish, and their connections end at the idle timeout.
    const agent = new https.Agent({ ...AGENT_OPTIONS, ...parseTls(tls) });
    this.#closeIdle();
    this.#options.agent = agent;
    this.#tls = tls;
  }

  /**
   * Sends one request, and reads its whole response. Rejects with KaskUnavailable if none arrives.
   *
   * @param waitsUntil the time of `performance.now()` at which the call stops waiting for a free connection,
   *   and opens its own
   */
  async send(call: KaskRequest, signal: AbortSignal, waitsUntil: number): Promise<KaskResponse> {
    if (this.#mustWait()) await this.#wait(waitsUntil);
    const { method } = call;
    // An invalid body throws. This comes first, so that such a request does not stay in `#opening`.
    const request = startRequest({ ...this.#options, signal }, call);
    this.#opening.add(request);
    watchConnection(request, () => this.#release(request));
    try {
      const [response] = (await once(request, 'response')) as [IncomingMessage];
      const chunks = (await response.toArray()) as Buffer[];
      return { status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks) };
    } catch (error) {
      const wasConnected = !this.#opening.has(request);
      // If no connection can be opened, for example because DNS fails, only the idle ones still work.
      if (wasConnected) this.#closeIdle();
      const isOutcomeUnknown = method !== 'GET' && wasConnected;
      const hint = request.reusedSocket || signal.aborted ? '' : this.#certificateHint(error);
      throw new KaskUnavailable(`${method} failed: ${reason(error, signal)}${hint}`, isOutcomeUnknown);
    } finally {
      this.#release(request);
    }
  }

  close(): void {
    this.#options.agent.destroy();
  }

  #mustWait(): boolean {
    return this.#opening.size >= MAX_OPENING && this.#idle().length === 0;
  }

  #wait(until: number): Promise<void> {
    return new Promise((resolve) => {
      const resume = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(resume);
        resolve();
      };
      const timer = setTimeout(resume, Math.max(0, until - performance.now()));
      this.#waiting.add(resume);
    });
  }

  /** Resumes the oldest waiting call after a request has connected or ended. */
  #release(request: ClientRequest): void {
    this.#opening.delete(request);
    const [resume] = this.#waiting;
    if (!this.#mustWait()) resume?.();
  }

  #idle(): Socket[] {
    return Object.values(this.#options.agent.freeSockets).flatMap((sockets) => sockets ?? []);
  }

  /**
   * A firewall that has forgotten one connection has usually forgotten the other idle ones, and each would
   * fail one more call.
   */
  #closeIdle(): void {
    for (const socket of this.#idle()) socket.destroy();
  }

  /**
   * Returns a sentence to append to the error of a new connection, or ''. The service sends no reason when it
   * refuses a certificate.
   */
  #certificateHint(error: unknown): string {
    const [certificate] = [this.#tls.cert].flat();
    if (!certificate || !CLOSED.test((error as NodeJS.ErrnoException).code ?? '')) return '';
    const expiry = new Date(new X509Certificate(certificate).validTo);
    return expiry.getTime() <= Date.now()
      ? `. The client certificate expired at ${expiry.toISOString()}`
      : '. Kask may have refused the client certificate';
  }
}

/** Copies a TLS option, so that a later comparison notices a list or buffer that was changed in place. */
function copyOf(part: unknown): unknown {
  if (Array.isArray(part)) return part.map(copyOf);
  if (part instanceof Uint8Array) return Buffer.from(part);
  return part && typeof part === 'object' && 'pem' in part ? { ...part, pem: copyOf(part.pem) } : part;
}

/**
 * Returns the TLS options of an agent, with the certificates parsed once. Otherwise, Node.js parses them for
 * each connection, which blocks the process for tens of milliseconds if `ca` is the system's bundle.
 */
function parseTls(tls: ClientTls): https.AgentOptions {
  if (tls.ca === '')
    throw new TypeError('The option tls.ca is empty. To trust the default authorities, omit it');
  try {
    assertComplete(tls);
    // Trusts an intermediate authority in `ca` without its root, as curl does.
    const secureContext = createSecureContext({ allowPartialTrustChain: tls.ca !== undefined, ...tls });
    // The agent would copy the PEM texts into the name of its pool for each request.
    return { secureContext, ...tls, ca: undefined, cert: undefined, key: undefined };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const advice = 'ca, cert and key must be PEM texts, key must match cert, and passphrase must decrypt key';
    // The original message can contain the passphrase.
    throw new TypeError(`The option tls is invalid (${code}): ${advice}`);
  }
}

/**
 * Throws for the contents that files can have in the middle of a renewal, and that `createSecureContext`
 * accepts although handshakes then fail: an empty or cut-off file, or a key of another type than the
 * certificate.
 */
function assertComplete({ ca, cert, key, passphrase }: ClientTls): void {
  for (const pem of [ca ?? []].flat().map(String)) {
    const lastBlock = pem.slice(pem.lastIndexOf('-----BEGIN'));
    if (!/-----END [\w ]+-----/.test(lastBlock))
      throw Object.assign(new Error(), { code: 'ERR_OSSL_PEM_BAD_END_LINE' });
  }
  const certificates = [cert ?? []].flat().map((pem) => new X509Certificate(pem));
  const keys = [key ?? []]
    .flat()
    .map((each) => (typeof each === 'object' && 'pem' in each ? each : { pem: each }))
    .map((each) =>
      createPrivateKey({ key: each.pem, passphrase: each.passphrase ?? passphrase ?? undefined }),
    );
  const pairs = certificates.filter((each) => keys.some((one) => each.checkPrivateKey(one)));
  if (pairs.length < Math.max(certificates.length, keys.length))
    throw Object.assign(new Error(), { code: 'ERR_OSSL_X509_KEY_VALUES_MISMATCH' });
}

/** Calls `onConnected` when the request has an established connection, or ends it after the timeout. */
function watchConnection(request: ClientRequest, onConnected: () => void): void {
  request.once('socket', (socket) => {
    if (!socket.connecting) return onConnected();
    const giveUp = (): unknown => request.destroy(new Error(`no connection within ${CONNECT_TIMEOUT_MS} ms`));
    const timer = setTimeout(giveUp, CONNECT_TIMEOUT_MS);
    request.once('close', () => clearTimeout(timer));
    socket.once('encrypted' in socket ? 'secureConnect' : 'connect', () => {
      clearTimeout(timer);
      onConnected();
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
