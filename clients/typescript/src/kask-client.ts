import type { OutgoingHttpHeaders } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { CallOrder } from './call-order.js';
import { Connections, type Deadline } from './connections.js';
import { KaskProtocolError, KaskRefused, KaskUnavailable } from './errors.js';
import { wholeNumber } from './options.js';
import { checkResponse, type KaskRequest, type KaskResponse } from './responses.js';
import type { ClientTls } from './tls-options.js';

export { KaskError, KaskProtocolError, KaskRefused, KaskUnavailable } from './errors.js';
export type { ClientTls };

export interface KaskClientOptions {
  /** Origin and `base_uri` of the service, such as `https://sessionstore.example:8080/sessions/v1/`. */
  url: string | URL;
  /** Timeout for a call, including its retries and its wait for earlier calls. Default 3000. */
  timeoutMs?: number;
  /** Maximum number of retries, if a retry is safe. Default 2. */
  retries?: number;
  /** Parsed when the client is created. `setSecureContext` takes a renewed certificate. */
  tls?: ClientTls;
}

export interface Session {
  value: Uint8Array;
  /** Remaining TTL in seconds, rounded up. 0 means no expiry. */
  ttl: number;
}

export interface CallOptions {
  /** Overrides the timeout of the client. */
  timeoutMs?: number;
}

export interface WriteOptions extends CallOptions {
  /** TTL in seconds. Defaults to `default_ttl` of the service, which shortens it to its `max_ttl`. */
  ttl?: number;
}

export interface SetOptions extends WriteOptions {
  /**
   * Reads the key after the write, and rejects with the problem `key_closed` if a final delete has closed the
   * key. Kask itself confirms such a write, and ignores it.
   */
  verify?: boolean;
}

export interface WriteResult {
  /**
   * The TTL that the service has granted, in seconds. Undefined if a proxy has removed its header, or if a
   * later `set` has replaced this call in a backlog.
   */
  ttl?: number;
}

export interface DeleteOptions extends CallOptions {
  /**
   * Closes the key: writes to it have no effect for at least three hours. For logouts, if the key is never
   * used again.
   */
  final?: boolean;
}

/** Statuses after which a retry may succeed. */
const TEMPORARY = [408, 502, 503, 504];
const FIRST_PAUSE_MS = 100;
const MAX_KEY_BYTES = 1024;
/** Stands for the response to a write that a later `set` has made unnecessary. */
const REPLACED: KaskResponse = { status: 204, headers: {}, body: Buffer.alloc(0) };
const KEY_CLOSED =
  'The session is not stored, because a final logout has closed its key for hours. Use a new id for each ' +
  'session, or log out with final: false';

/**
 * Reads and writes sessions. Use one client for the whole process: it reuses its connections, and its calls
 * for one key take effect in their order.
 */
export class KaskClient {
  readonly #basePath: string;
  readonly #connections: Connections;
  readonly #order = new CallOrder();
  readonly #timeoutMs: number;
  readonly #retries: number;

  /** Throws a TypeError if an option is invalid, such as a key with a wrong passphrase. */
  constructor({ url, timeoutMs, retries, tls }: KaskClientOptions) {
    const base = URL.parse(String(url).trim());
    if (base?.protocol !== 'https:' && base?.protocol !== 'http:')
      throw new TypeError('The option url must be a URL that begins with https:// or http://');
    this.#basePath = base.pathname.replace(/\/*$/, '/');
    this.#connections = new Connections(base);
    if (tls) this.setSecureContext(tls);
    this.#timeoutMs = wholeNumber('timeoutMs', timeoutMs ?? 3000, 1);
    this.#retries = retries === Infinity ? retries : wholeNumber('retries', retries ?? 2, 0);
  }

  /** Resolves with undefined for an absent session. */
  async get(key: string, options: CallOptions = {}): Promise<Session | undefined> {
    if (isMalformed(key)) return undefined;
    const response = await this.#send({ method: 'GET', path: this.#path(key) }, options);
    if (!response) return undefined;
    // A proxy may answer 200 with a login page.
    if (response.headers['content-type'] !== 'application/octet-stream')
      throw new KaskProtocolError('The response to GET is not a session', { status: 200 });
    const ttl = ttlOf(response);
    if (ttl === undefined)
      throw new KaskProtocolError('The response has no kask-ttl: a proxy may remove headers', {
        status: 200,
      });
    return { value: response.body, ttl };
  }

  /** Stores bytes, or text in UTF-8. Without `verify`, succeeds without effect if the key is closed. */
  async set(key: string, value: Uint8Array | string, options: SetOptions = {}): Promise<WriteResult> {
    const headers = { ...ttlHeader(options), 'content-type': 'application/octet-stream' };
    const response = await this.#send(
      { method: 'PUT', path: this.#path(key), headers, body: value },
      options,
    );
    return { ttl: response && ttlOf(response) };
  }

  /**
   * Deletes a session. Succeeds if it is absent. `pending` means that it is deleted in the datacenter of the
   * service, which repeats the delete until the others have acknowledged it.
   */
  async delete(key: string, options: DeleteOptions = {}): Promise<{ pending: boolean }> {
    if (isMalformed(key)) return { pending: false };
    const headers = options.final ? { 'kask-final': 'true' } : {};
    const response = await this.#send({ method: 'DELETE', path: this.#path(key), headers }, options);
    return { pending: response?.status === 202 };
  }

  /** Renews the TTL. Resolves with undefined for an absent session. */
  async touch(key: string, options: WriteOptions = {}): Promise<WriteResult | undefined> {
    if (isMalformed(key)) return undefined;
    const headers = ttlHeader(options);
    const response = await this.#send({ method: 'PATCH', path: this.#path(key), headers }, options);
    return response && { ttl: ttlOf(response) };
  }

  /**
   * Replaces the given parts of the option `tls`, such as `cert` and `key` after a renewal. A part that is
   * undefined keeps its value. Calls in progress finish, and later ones open new connections. Does nothing if
   * the parts are unchanged.
   *
   * Throws a TypeError if the result is invalid, such as a new certificate with the old key. The previous
   * options then stay in use.
   */
  setSecureContext(tls: ClientTls): void {
    this.#connections.setSecureContext(tls);
  }

  /**
   * Closes all connections, except those that were busy at a `setSecureContext`: these end when they have
   * been idle for 8 s. Calls in progress can open new ones. Idle connections do not keep a process alive.
   */
  close(): void {
    this.#connections.close();
  }

  #path(key: string): string {
    if (key === '') throw new TypeError('The key of a session is empty');
    return this.#basePath + encodeURIComponent(key);
  }

  #send(request: KaskRequest, options: SetOptions & DeleteOptions): Promise<KaskResponse | undefined> {
    const { ttl, final, verify } = options;
    // A caller that passes on the rest of its own time may have none left.
    const timeoutMs = wholeNumber('timeoutMs', options.timeoutMs ?? this.#timeoutMs, 0);
    const { method, path } = request;
    const verifies = method === 'PUT' && Boolean(verify);
    const endsAt = performance.now() + timeoutMs;
    const signal = AbortSignal.timeout(timeoutMs);
    return this.#order.run(path, {
      method,
      closesKey: method === 'DELETE' && Boolean(final),
      verifies,
      form: `${method} ${ttl} ${verifies}`,
      resultIfReplaced: REPLACED,
      endsAt,
      signal,
      send: async (isOvertaken) => {
        const deadline = { signal, endsAt };
        const response = await this.#sendWithRetries(request, deadline);
        // A later logout of this client removes the value in any case.
        if (verifies && !(await this.#exists(path, deadline)) && !isOvertaken())
          throw new KaskRefused(KEY_CLOSED, { problem: 'key_closed' });
        return response;
      },
    });
  }

  /** Reads a key after a write. If the read fails, the outcome of the write is unknown. */
  async #exists(path: string, deadline: Deadline): Promise<boolean> {
    try {
      return (await this.#sendWithRetries({ method: 'GET', path }, deadline)) !== undefined;
    } catch (error) {
      if (!(error instanceof KaskUnavailable)) throw error;
      const { message, status, problem, retryAfterMs } = error;
      throw new KaskUnavailable(`PUT is not verified: ${message}`, true, { status, problem, retryAfterMs });
    }
  }

  async #sendWithRetries(request: KaskRequest, deadline: Deadline): Promise<KaskResponse | undefined> {
    /** The latest failure after which the request may have been applied. */
    let uncertain: KaskUnavailable | undefined;
    for (let pauseMs = FIRST_PAUSE_MS, retriesLeft = this.#retries; ; pauseMs *= 2, retriesLeft--) {
      try {
        return checkResponse(request, await this.#connections.send(request, deadline));
      } catch (error) {
        if (!(error instanceof KaskUnavailable)) throw error;
        if (error.outcomeUnknown) uncertain = error;
        if (retriesLeft === 0 || !canRetry(error, request)) throw uncertain ?? error;
        // Random, so that clients do not retry at the same time.
        const waitMs = (error.retryAfterMs ?? 0) + Math.random() * pauseMs;
        if (performance.now() + waitMs >= deadline.endsAt) throw uncertain ?? error;
        await sleep(waitMs);
      }
    }
  }
}

/**
 * Kask refuses a key that is too long, has a NUL or is not UTF-8. It may come from a cookie, and has no
 * session.
 */
function isMalformed(key: string): boolean {
  return Buffer.byteLength(key) > MAX_KEY_BYTES || key.includes('\0') || /\p{Surrogate}/u.test(key);
}

function canRetry(error: KaskUnavailable, { method }: KaskRequest): boolean {
  if (error.status !== undefined && !TEMPORARY.includes(error.status)) return false;
  // A repeated write could undo a later write or delete.
  return method !== 'PUT' || !error.outcomeUnknown;
}

function ttlHeader({ ttl }: WriteOptions): OutgoingHttpHeaders {
  return ttl === undefined ? {} : { 'kask-ttl': String(ttl) };
}

function ttlOf({ headers: { 'kask-ttl': seconds } }: KaskResponse): number | undefined {
  return seconds === undefined ? undefined : Number(seconds);
}
