import { appSessionOf } from './openid-connect.js';

/**
 * The session objects that a store has read or written. If the key of such a session is closed, its logout
 * came later, and has to win. Any other session is new, and would be lost in a closed key.
 */
export class StoredSessions {
  readonly #identities = new WeakMap<object, string>();

  has(sid: string, session: object): boolean {
    const [object, identity] = identify(sid, session);
    return this.#identities.get(object) === identity;
  }

  add(sid: string, session: object): void {
    this.#identities.set(...identify(sid, session));
  }
}

function identify(sid: string, session: object): [object, string] {
  const appSession = appSessionOf(session);
  // At a login, express-openid-connect keeps the object of the anonymous session, and adds the ID token.
  return appSession ? [appSession, `${sid}\0${String(appSession.id_token)}`] : [session, sid];
}
