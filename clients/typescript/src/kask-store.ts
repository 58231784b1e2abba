import { callbackify } from 'node:util';
import { type Session, type SessionData, Store } from 'express-session';
import { type KaskClient, KaskRefused, KaskUnavailable } from './kask-client.js';
import { type Secrets, Signer } from './signer.js';
import { TtlLimit } from './ttl-limit.js';

export { UNSIGNED } from './signer.js';

export interface KaskStoreOptions {
  client: KaskClient;
  /**
   * Signs the stored sessions. A session without a valid signature counts as absent. In a list, the first secret signs and all are
   * accepted. `UNSIGNED` stands for sessions without a signature.
   */
  secret: Secrets;
  /** Prefix of the keys, different for each application. Default `sess:`. */
  prefix?: string;
  /** TTL in seconds for cookies without an expiry. Defaults to `default_ttl` of the service. */
  ttl?: number;
  /** Default JSON. */
  serializer?: Serializer;
  /** Whether `destroy` closes the key, which makes a logout final. Default true. Must be false if `genid` can return an id again. */
  final?: boolean;
}

export interface Serializer {
  stringify(session: SessionData): string;
  parse(text: string): SessionData;
}

type Done = (error?: unknown) => void;

/** The state of a session at its last read or write. It decides which request `touch` needs. Times are in milliseconds since 1970. */
interface Stored {
  /** End of the TTL. Undefined if the service chose the TTL. */
  expiresAt?: number;
  /** Expiry of the cookie in the stored value. A renewal of the TTL does not change it. */
  writtenExpiry?: number;
  /** Whether the first secret signed it. */
  isCurrent: boolean;
}

/** A session is renewed when less than this share of its TTL is left. */
const RENEW_BELOW = 0.9;
/** A TTL can seem to end this long after its cookie: the write and the read both round up to seconds, and the write takes time. */
const ROUNDING_MS = 3000;
/** A read reliably recognizes a renewal if the TTL ends at least this long after the written expiry. */
const MIN_RENEWAL_MS = ROUNDING_MS + 2000;

/**
 * Stores sessions of express-session in Kask. Errors are passed to the callback, and express-session then fails the request. If the store
 * emitted `disconnect` instead, express-session would treat the user as logged out.
 */
export class KaskStore extends Store {
  // Private fields: applications may log a request together with its store.
  readonly #client: KaskClient;
  readonly #signer: Signer;
  readonly #prefix: string;
  readonly #serializer: Serializer;
  readonly #ttl?: number;
  readonly #final: boolean;
  readonly #stored = new WeakMap<object, Stored>();
  readonly #limit = new TtlLimit();

  constructor({ client, secret, prefix = 'sess:', ttl, serializer = JSON, final = true }: KaskStoreOptions) {
    super();
    this.#client = client;
    this.#signer = new Signer(secret);
    this.#prefix = prefix;
    this.#ttl = ttl;
    this.#serializer = serializer;
    this.#final = final;
  }

  override get(sid: string, done: (error: unknown, session?: SessionData | null) => void): void {
    callbackify(() => this.#read(sid))(done);
  }

  override set(sid: string, session: SessionData, done: Done = ignore): void {
    callbackify(() => this.#write(sid, session))(done);
  }

  /** Renews the TTL after a tenth of it has passed. Does not restore a deleted session. */
  override touch(sid: string, session: SessionData, done: Done = ignore): void {
    callbackify(() => this.#renew(sid, session))(done);
  }

  /** A pending delete is a success: the session is gone for the application, and Kask deletes it in the other datacenters. */
  override destroy(sid: string, done: Done = ignore): void {
    callbackify(() => this.#delete(sid, this.#final))(done);
  }

  /**
   * Creates a new session for the request. If the old one could not be deleted, express-session must neither store the new one nor set a
   * cookie. It does neither for a request without a session id.
   */
  override regenerate(request: Express.Request, done: Done): void {
    const oldId = request.sessionID;
    this.destroy(oldId, (error) => {
      request.sessionStore.generate(request);
      // Kask would accept the writes of the new session, and store none.
      if (this.#final && request.sessionID === oldId)
        error ??= new Error('genid returned the id of a destroyed session; set final: false in KaskStore');
      if (error) Object.assign(request, { sessionID: undefined });
      done(error);
    });
  }

  /** Creates the session object that express-session later passes to `set` and `touch`. */
  override createSession(...[request, data]: Parameters<Store['createSession']>): Session & SessionData {
    const session = super.createSession(request, data);
    this.#copyState(data, session);
    return session;
  }

  async #read(sid: string): Promise<SessionData | null> {
    const key = this.#prefix + sid;
    const askedAt = Date.now();
    const stored = await this.#client.get(key);
    const verified = stored && this.#signer.verify(key, stored.value);
    if (!verified) return null;
    const session = this.#parse(new TextDecoder().decode(verified.value));
    const expiresAt = askedAt + stored.ttl * 1000;
    const writtenExpiry = expiryOf(session);
    if (writtenExpiry !== undefined) {
      const expiry = currentExpiry(writtenExpiry, expiresAt);
      if (expiry <= askedAt) return null;
      session.cookie.expires = new Date(expiry);
    }
    this.#stored.set(session, { expiresAt, writtenExpiry, isCurrent: verified.isCurrent });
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
    if (wanted === 0) return this.#delete(sid);
    const value = this.#signer.sign(key, this.#serializer.stringify(session));
    const writtenExpiry = expiryOf(session);
    const accepted = await this.#limit.send(wanted, (ttl) => this.#client.set(key, value, { ttl }));
    const expiresAt = accepted && Date.now() + accepted * 1000;
    this.#stored.set(session, { expiresAt, writtenExpiry, isCurrent: true });
  }

  async #delete(sid: string, final = false): Promise<void> {
    await this.#client.delete(this.#prefix + sid, { final });
  }

  async #renew(sid: string, session: SessionData): Promise<void> {
    const wanted = this.#ttlOf(session);
    if (wanted === 0) return this.#delete(sid);
    const stored = this.#stored.get(session) ?? { isCurrent: true };
    const renewal = renewalOf(stored, expiryOf(session), this.#limit.cap(wanted));
    if (renewal === 'none') return;
    try {
      if (renewal === 'rewrite') await this.#rewrite(sid, session);
      else await this.#limit.send(wanted, (ttl) => this.#client.touch(this.#prefix + sid, { ttl }));
    } catch (error) {
      // The session has not expired yet, and the next request tries again.
      if (!isTemporary(error)) throw error;
    }
  }

  /** Writes the session with its new cookie and signature. Reads it first, to keep a change since the last read. */
  async #rewrite(sid: string, session: SessionData): Promise<void> {
    const latest = await this.#read(sid);
    if (!latest) return;
    await this.#write(sid, Object.assign(latest, { cookie: session.cookie }));
    this.#copyState(latest, session);
  }

  #copyState(from: SessionData, to: SessionData): void {
    const stored = this.#stored.get(from);
    if (stored) this.#stored.set(to, stored);
  }

  /** Seconds until the cookie expires, rounded up. */
  #ttlOf(session: SessionData): number | undefined {
    const expiry = expiryOf(session);
    return expiry === undefined ? this.#ttl : Math.max(0, Math.ceil((expiry - Date.now()) / 1000));
  }
}

/** Returns the expiry of the cookie in milliseconds since 1970, if it has one. */
function expiryOf({ cookie }: SessionData): number | undefined {
  // In a parsed session the expiry is a string.
  const expiry = new Date(cookie?.expires || NaN).getTime();
  return Number.isNaN(expiry) ? undefined : expiry;
}

/**
 * Returns the written expiry of a cookie, or after a renewal the end of the TTL, rounded down. The TTL alone is not enough: `max_ttl` may
 * have shortened it, and its rounding would move the expiry with every write.
 */
function currentExpiry(writtenExpiry: number, expiresAt: number): number {
  return expiresAt > writtenExpiry + ROUNDING_MS ? expiresAt - 1000 : writtenExpiry;
}

/** Chooses the request for an unchanged session. Prefers `touch`, which cannot overwrite a concurrent change. */
function renewalOf(
  { expiresAt, writtenExpiry, isCurrent }: Stored,
  cookieExpiry?: number,
  ttl?: number,
): 'none' | 'touch' | 'rewrite' {
  // After `touch`, currentExpiry() would miss an earlier expiry, and one that is only seconds later.
  if (writtenExpiry !== undefined && cookieExpiry !== undefined && ttl !== undefined) {
    if (cookieExpiry < writtenExpiry - ROUNDING_MS) return 'rewrite';
    const isDue = writtenExpiry - Date.now() <= RENEW_BELOW * (cookieExpiry - Date.now());
    if (isDue && Math.abs(Date.now() + ttl * 1000 - writtenExpiry) < MIN_RENEWAL_MS) return 'rewrite';
  }
  if (isFresh(expiresAt, ttl)) return 'none';
  return isCurrent ? 'touch' : 'rewrite';
}

/** False if the session needs a renewal, or a shorter TTL. */
function isFresh(expiresAt?: number, ttl?: number): boolean {
  if (expiresAt === undefined || ttl === undefined) return false;
  const leftMs = expiresAt - Date.now();
  return leftMs > RENEW_BELOW * ttl * 1000 && leftMs <= ttl * 1000 + ROUNDING_MS;
}

function isTemporary(error: unknown): boolean {
  return (
    error instanceof KaskUnavailable || (error instanceof KaskRefused && error.problem === 'over_budget')
  );
}

function ignore(): void {}
