import { callbackify } from 'node:util';
import { type Session, type SessionData, Store } from 'express-session';
import { type KaskClient, KaskRefused, KaskUnavailable } from './kask-client.js';
import { type Secrets, Signer } from './signer.js';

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

/** The state of a session at its last read or write. It decides whether `touch` needs a request. */
interface Stored {
  /** In milliseconds since 1970. Undefined if the service chose the TTL. */
  expiresAt?: number;
  /** Whether the first secret signed it. */
  isCurrent: boolean;
}

/** A session is renewed when less than this share of its TTL is left. */
const RENEW_BELOW = 0.9;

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
    const stored = this.#stored.get(data);
    if (stored) this.#stored.set(session, stored);
    return session;
  }

  async #read(sid: string): Promise<SessionData | null> {
    const key = this.#prefix + sid;
    const stored = await this.#client.get(key);
    const verified = stored && this.#signer.verify(key, stored.value);
    if (!verified) return null;
    const session = this.#parse(new TextDecoder().decode(verified.value));
    // A renewal does not change the stored expiry of the cookie.
    const expiresAt = Date.now() + stored.ttl * 1000;
    if (session.cookie?.expires && stored.ttl > 0) session.cookie.expires = new Date(expiresAt);
    this.#stored.set(session, { expiresAt, isCurrent: verified.isCurrent });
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
    const ttl = this.#ttlOf(session);
    if (ttl === 0) return this.#delete(sid);
    await this.#client.set(key, this.#signer.sign(key, this.#serializer.stringify(session)), { ttl });
    this.#stored.set(session, { expiresAt: ttl && Date.now() + ttl * 1000, isCurrent: true });
  }

  async #delete(sid: string, final = false): Promise<void> {
    await this.#client.delete(this.#prefix + sid, { final });
  }

  async #renew(sid: string, session: SessionData): Promise<void> {
    const ttl = this.#ttlOf(session);
    if (ttl === 0) return this.#delete(sid);
    const stored = this.#stored.get(session);
    if (isFresh(stored?.expiresAt, ttl)) return;
    try {
      if (stored?.isCurrent === false) await this.#signAgain(sid, session);
      else await this.#client.touch(this.#prefix + sid, { ttl });
    } catch (error) {
      // The session has not expired yet, and the next request tries again.
      if (!isTemporary(error)) throw error;
    }
  }

  /** Writes the session with a new signature. Reads it first, to keep a change since the last read. */
  async #signAgain(sid: string, { cookie }: SessionData): Promise<void> {
    const session = await this.#read(sid);
    if (session) await this.#write(sid, Object.assign(session, { cookie }));
  }

  /** Seconds until the cookie expires, rounded up. */
  #ttlOf({ cookie }: SessionData): number | undefined {
    // In a parsed session the expiry is a string.
    const milliseconds = new Date(cookie?.expires || NaN).getTime() - Date.now();
    if (Number.isNaN(milliseconds)) return this.#ttl;
    return Math.max(0, Math.ceil(milliseconds / 1000));
  }
}

/** False if the session needs a renewal, or a shorter TTL. */
function isFresh(expiresAt?: number, ttl?: number): boolean {
  if (expiresAt === undefined || ttl === undefined) return false;
  const left = (expiresAt - Date.now()) / 1000;
  return left > RENEW_BELOW * ttl && left <= ttl;
}

function isTemporary(error: unknown): boolean {
  return (
    error instanceof KaskUnavailable || (error instanceof KaskRefused && error.problem === 'over_budget')
  );
}

function ignore(): void {}
