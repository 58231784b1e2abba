import { callbackify } from 'node:util';
import { type Session, type SessionData, Store } from 'express-session';
import { type KaskClient, KaskRefused, KaskUnavailable } from './kask-client.js';
import { discardAppSession, identify, isLogoutRecord } from './openid-connect.js';
import { type Secrets, Signer } from './signer.js';

export { UNSIGNED } from './signer.js';

export interface KaskStoreOptions {
  client: KaskClient;
  /**
   * Signs the stored sessions. A session without a valid signature counts as absent. In a list, the first
   * secret signs and all are accepted. `UNSIGNED` stands for sessions without a signature.
   */
  secret: Secrets;
  /** Prefix of the keys, different for each application. Default `sess:`. */
  prefix?: string;
  /** TTL in seconds for cookies without an expiry, at least 1. Defaults to `default_ttl` of the service. */
  ttl?: number;
  /** Default JSON. */
  serializer?: Serializer;
  /**
   * Whether `destroy` closes the key, which makes a logout final. Default true. With false, `genid` may
   * return an id again, but a slow request can undo a logout.
   */
  final?: boolean;
  /** An option of connect-redis. `true` throws, because this store always renews a session. */
  disableTouch?: false;
}

export interface Serializer {
  stringify(session: SessionData): string;
  parse(text: string): SessionData;
}

type Done = (error?: unknown) => void;
type Found = (error: unknown, session?: SessionData | null) => void;

/**
 * A renewal leaves the old expiry in the value, so only the TTL has the new one. The TTL also outlasts the
 * old expiry without a renewal: writes and reads round up to seconds, and writes take time. A renewal
 * therefore adds this margin to the TTL, and a read subtracts it.
 */
const RENEWAL_MARGIN_SECONDS = 3;
/** Kask shortens this TTL to its `max_ttl`. */
const LONGEST_TTL_SECONDS = 20 * 365 * 86_400;

/**
 * Stores sessions of express-session in Kask. Errors are passed to the callback, and express-session then
 * fails the request. If the store emitted `disconnect` instead, express-session would treat the user as
 * logged out.
 *
 * Without a callback, `get`, `set`, `touch` and `destroy` return a promise. It rejects with the error of the
 * call, usually a `KaskError`, and is never an unhandled rejection. Unless a callback has a parameter for the
 * error, the error is also emitted as the process warning `KASK_CALL_FAILED`.
 */
export class KaskStore extends Store {
  // Private fields: applications may log a request together with its store.
  readonly #client: KaskClient;
  readonly #signer: Signer;
  readonly #prefix: string;
  readonly #serializer: Serializer;
  readonly #ttl?: number;
  readonly #final: boolean;
  /** The expiry of each result of `get`, unless its TTL ends earlier. */
  readonly #storedUntil = new WeakMap<SessionData, number>();
  /**
   * The sessions that this store has read or written. If the key of such a session is closed, its logout
   * came later, and has to win. Any other session is new, and would be lost in a closed key.
   */
  readonly #stored = new WeakMap<object, string>();
  #hasWarned = false;

  constructor(options: KaskStoreOptions) {
    super();
    const { client, secret, prefix = 'sess:', ttl, serializer = JSON, final = true } = options;
    if (options.disableTouch)
      throw new TypeError('The option disableTouch is not supported: each request renews its session');
    // The text 'false' would count as true.
    if (typeof final === 'string') throw new TypeError('The option final must be true or false, not text');
    if (ttl !== undefined && !(Number.isInteger(ttl) && ttl > 0))
      throw new TypeError(
        'The option ttl must be a whole number of seconds, at least 1, not text. For default_ttl, omit it',
      );
    this.#client = client;
    this.#signer = new Signer(secret);
    this.#prefix = prefix;
    this.#ttl = ttl;
    this.#serializer = serializer;
    this.#final = final;
  }

  /* eslint-disable @typescript-eslint/no-misused-promises -- a caller may discard these promises */

  /** Reads a session. The result is null if the session is absent, has expired or has a wrong signature. */
  override get(sid: string): Promise<SessionData | null>;
  override get(sid: string, done: Found): void;
  override get(sid: string, done?: Found): Promise<SessionData | null> | void {
    return deliver(this.#read(sid), done);
  }

  /**
   * Stores a session until its cookie expires. If a logout has closed the key, a session that this store has
   * read or written stays logged out without an error, and a new one fails with the problem `key_closed`.
   */
  override set(sid: string, session: SessionData): Promise<void>;
  override set(sid: string, session: SessionData, done?: Done): void;
  override set(sid: string, session: SessionData, done?: Done): Promise<void> | void {
    return deliver(this.#write(sid, session), done);
  }

  /**
   * Renews the TTL. Never writes the value, which would overwrite a concurrent change. A callback gets no
   * error for a renewal that fails in an outage or over the write budget: the session has not expired yet,
   * and express-session tries again in the next request.
   */
  override touch(sid: string, session: SessionData): Promise<void>;
  override touch(sid: string, session: SessionData, done?: Done): void;
  override touch(sid: string, session: SessionData, done?: Done): Promise<void> | void {
    return deliver(this.#renew(sid, session, { ignoresTemporaryErrors: Boolean(done) }), done);
  }

  /**
   * Deletes a session. A pending delete is a success: the session is gone for the application, and Kask
   * deletes it in the other datacenters.
   */
  override destroy(sid: string): Promise<void>;
  override destroy(sid: string, done?: Done): void;
  override destroy(sid: string, done?: Done): Promise<void> | void {
    return deliver(this.#delete(sid, this.#final && !isLogoutRecord(sid)), done);
  }

  /* eslint-enable @typescript-eslint/no-misused-promises */

  /** express-session copies each result of `get` into the object that it later passes to `set`. */
  override createSession(...[request, data]: Parameters<Store['createSession']>): Session & SessionData {
    const session = super.createSession(request, data);
    this.#stored.set(...identify(session.id, session));
    return session;
  }

  /**
   * Creates a new session for the request. If the old one could not be deleted, express-session must neither
   * store the new one nor set a cookie. It does neither for a request without a session id.
   *
   * Throws a TypeError without a callback: `session.regenerate()` returns no promise, so its caller would
   * write to the old session.
   */
  override regenerate(request: Express.Request, done: Done): void {
    if (typeof done !== 'function') throw new TypeError('regenerate needs a callback');
    const oldId = request.sessionID;
    this.destroy(oldId, (error) => {
      request.sessionStore.generate(request);
      // The save of the new session would fail too, but possibly after the response.
      if (this.#final && request.sessionID === oldId)
        error ??= new Error('genid returned the id of a destroyed session; set final: false in KaskStore');
      if (error) Object.assign(request, { sessionID: undefined });
      done(error);
    });
  }

  async #read(sid: string): Promise<SessionData | null> {
    const key = this.#prefix + sid;
    const askedAt = Date.now();
    const stored = await this.#client.get(key);
    const value = stored && this.#signer.verify(key, stored.value);
    if (!value) return null;
    const session = this.#parse(new TextDecoder().decode(value));
    this.#stored.set(...identify(sid, session));
    const writtenExpiry = expiryOf(session);
    if (writtenExpiry === undefined) return session;
    const ttlEnd = askedAt + stored.ttl * 1000;
    const expiry = Math.max(writtenExpiry, ttlEnd - RENEWAL_MARGIN_SECONDS * 1000);
    if (expiry <= askedAt) return null;
    // `session.save()` passes this expiry to `set`. The written one may have passed, and `set` would then
    // delete the session.
    session.cookie.expires = new Date(expiry);
    if (expiry <= ttlEnd) this.#storedUntil.set(session, expiry);
    return session;
  }

  #parse(text: string): SessionData {
    try {
      return this.#serializer.parse(text);
    } catch {
      // The message of a JSON parser contains the beginning of the text.
      throw new Error('The serializer cannot parse a stored session');
    }
  }

  async #write(sid: string, session: SessionData): Promise<void> {
    const key = this.#prefix + sid;
    const wanted = this.#ttlOf(session);
    if (wanted === 0 && !isLogoutRecord(sid)) return this.#delete(sid);
    // With `absoluteDuration: false`, express-openid-connect gives the record of a logout no lifetime.
    const ttl = wanted === 0 ? LONGEST_TTL_SECONDS : wanted;
    const value = this.#signer.sign(key, this.#serializer.stringify(session));
    const [object, identity] = identify(sid, session);
    try {
      const granted = await this.#client.set(key, value, {
        ttl,
        verify: this.#stored.get(object) !== identity,
      });
      this.#stored.set(object, identity);
      this.#warnIfShortened(wanted, granted.ttl);
    } catch (error) {
      if (error instanceof KaskRefused && error.problem === 'key_closed') discardAppSession(session);
      throw error;
    }
  }

  async #delete(sid: string, final = false): Promise<void> {
    await this.#client.delete(this.#prefix + sid, { final });
  }

  async #renew(sid: string, session: SessionData, { ignoresTemporaryErrors = false }): Promise<void> {
    const wanted = this.#ttlOf(session);
    if (wanted === 0) return this.#delete(sid);
    const expiry = expiryOf(session);
    // A caller that repeats `get` and `touch` with an unchanged cookie would round its expiry up each time.
    if (expiry !== undefined && expiry === this.#storedUntil.get(session)) return;
    const margin = expiry === undefined ? 0 : RENEWAL_MARGIN_SECONDS;
    try {
      const granted = await this.#client.touch(this.#prefix + sid, { ttl: wanted && wanted + margin });
      this.#warnIfShortened(wanted, granted?.ttl);
    } catch (error) {
      const isOverBudget = error instanceof KaskRefused && error.problem === 'over_budget';
      if (!ignoresTemporaryErrors || !(error instanceof KaskUnavailable || isOverBudget)) throw error;
    }
  }

  #warnIfShortened(wanted = 0, granted = Infinity): void {
    if (granted >= wanted || this.#hasWarned) return;
    this.#hasWarned = true;
    process.emitWarning(
      `The session lifetime of ${wanted} s exceeds Kask's max_ttl. Sessions expire after ${granted} s ` +
        'without a request. Raise max_ttl, or shorten the lifetime.',
      { code: 'KASK_MAX_TTL' },
    );
  }

  /** Seconds until the cookie expires, rounded up. */
  #ttlOf(session: SessionData): number | undefined {
    const expiry = expiryOf(session);
    return expiry === undefined ? this.#ttl : Math.max(0, Math.ceil((expiry - Date.now()) / 1000));
  }
}

/**
 * Passes the outcome of a call to the callback, or returns the promise if there is no callback. It never does
 * both, because `util.promisify` warns of a function that returns a promise.
 */
function deliver<Result>(
  call: Promise<Result>,
  done?: (error: unknown, result: Result) => void,
): Promise<Result> | void {
  // `request.session.destroy()` discards the promise, and `save()` passes an empty function. An unhandled
  // rejection would end the process, and an ignored error would hide a lost logout or change.
  if (!done?.length)
    call.catch((error: unknown) =>
      process.emitWarning(`A call of KaskStore failed, and no callback takes the error: ${String(error)}`, {
        code: 'KASK_CALL_FAILED',
      }),
    );
  return done ? callbackify(() => call)(done) : call;
}

/** Returns the expiry of the cookie in milliseconds since 1970, if it has one. */
function expiryOf({ cookie }: SessionData): number | undefined {
  // In a parsed session the expiry is a string.
  const expiry = new Date(cookie?.expires || NaN).getTime();
  return Number.isNaN(expiry) ? undefined : expiry;
}
