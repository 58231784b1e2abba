import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { KaskProcess } from '../../harness/service/kask.js';
import { coreClient, kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { openBackend, type SessionBackend } from '../../harness/storage/session-backend.js';
import { SessionProxy } from '../../harness/http/session-proxy.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const BOT_PASSWORD = 'b'.repeat(32);
const PAGE = '/index.php?title=Special:BlankPage';
const LOGGED_OUT = 'You are now logged out';
const UNCONFIRMED = 'you may still be logged in';

/** With `?gate=URL`, a page reads its session, waits for the URL, and changes the session twice. */
const SLOW_PAGE = `$wgExtensionFunctions[] = static function () {
  if ( !isset( $_GET['gate'] ) ) return;
  $session = RequestContext::getMain()->getRequest()->getSession();
  file_get_contents( $_GET['gate'] );
  foreach ( [ 1, 2 ] as $step ) {
    $session->set( 'step', $step );
    $session->save();
  }
};`;

/** With the parameter `note`, an extension stores the session again after the logout. */
const NOTE_AFTER_LOGOUT = `$wgHooks['UserLogoutComplete'][] = static function ( $user ) {
  if ( !isset( $_REQUEST['note'] ) ) return;
  $session = $user->getRequest()->getSession();
  $session->set( 'note', $_REQUEST['note'] );
  $session->persist();
};`;

/** With the parameter `sso`, an extension sets a cookie of its own before and after the logout. */
const SINGLE_SIGN_ON = `foreach ( [ 'UserLogout', 'UserLogoutComplete' ] as $hook ) {
  $wgHooks[$hook][] = static function ( $user ) use ( $hook ) {
    if ( isset( $_REQUEST['sso'] ) ) $user->getRequest()->response()->setCookie( $hook, 'done' );
  };
}`;

/** Logs in each request as Ada, with an ID that never changes. Unlike OAuth, it also allows a logout. */
const FIXED_ID = `class FixedProvider extends MediaWiki\\Session\\ImmutableSessionProviderWithCookie {
  public function provideSessionInfo( $request ) {
    return new MediaWiki\\Session\\SessionInfo( 100, [
      'provider' => $this, 'id' => $this->hashToSessionId( 'Ada' ), 'persisted' => true, 'forceUse' => true,
      'userInfo' => MediaWiki\\Session\\UserInfo::newFromName( 'Ada', true ),
    ] );
  }
  public function canChangeUser() { return true; }
}
$wgSessionProviders[] = [ 'class' => FixedProvider::class ];`;

let backend: SessionBackend;
let kask: KaskProcess;
let proxy: SessionProxy;

beforeAll(async () => {
  backend = await openBackend('cassandra');
  kask = await KaskProcess.start(backend.settings);
  proxy = await SessionProxy.start(kask.origin);
});
afterAll(async () => {
  await proxy?.stop();
  await kask?.stop();
  await backend?.close();
});

/** Returns the requests of an action that are not reads, such as `DELETE 204`. */
async function changesOf(action: () => Promise<unknown>): Promise<string[]> {
  const before = proxy.requests.length;
  await action();
  const changes = proxy.requests.slice(before).filter(({ method }) => method !== 'GET');
  return changes.map(({ method, status }) => `${method} ${status}`);
}

/**
 * Returns the user that a copy of the cookies is logged in as. MediaWiki would delete those of an absent
 * session.
 */
async function nameOf(browser: WikiUser): Promise<string | undefined> {
  type UserInfo = { query: { userinfo: { id: number; name: string } } };
  const { query } = await browser.twin().callApi<UserInfo>({ action: 'query', meta: 'userinfo' });
  return query.userinfo.id === 0 ? undefined : query.userinfo.name;
}

const logOutByPage = async (browser: WikiUser): Promise<unknown> =>
  expect((await browser.logOut()).text).toContain(LOGGED_OUT);

const logOutByApi = async (browser: WikiUser, parameters = {}): Promise<unknown> =>
  browser.callApi({ action: 'logout', token: await browser.apiToken('csrf'), ...parameters });

/** A token is valid in the next request only if the session was stored. */
async function expectStoredSession(user: WikiUser): Promise<void> {
  const token = await user.apiToken('csrf');
  const answer = await user.callApi({ action: 'checktoken', type: 'csrf', token });
  expect(answer).toMatchObject({ checktoken: { result: 'valid' } });
}

async function isClosed(key: string): Promise<boolean> {
  expect((await fetch(kask.url(key), { method: 'PUT', body: 'a late write' })).status).toBe(201);
  return (await fetch(kask.url(key))).status === 404;
}

describe('MediaWiki', () => {
  let wiki: MediaWiki;

  const serve = (client: typeof kaskExtension, settings = ''): Promise<void> =>
    wiki.serve(`${client({ url: `${proxy.origin}${kask.path('')}` })}\n${SLOW_PAGE}\n${settings}`);

  async function logIn(user = new WikiUser(wiki), options = {}): Promise<WikiUser> {
    expect((await user.logIn(wiki.admin.name, wiki.admin.password, options)).userName).toBe('Ada');
    return user;
  }

  /** Authenticates again, as MediaWiki demands before a change of the password. */
  async function logInAgain(user: WikiUser): Promise<unknown> {
    const form = await user.read('Special:UserLogin', { force: 'ChangeCredentials' });
    return user.submit(form, 'wpLoginToken', { wpName: 'Ada', wpPassword: wiki.admin.password });
  }

  async function logInBot(bot = new WikiUser(wiki)): Promise<WikiUser> {
    const lgtoken = await bot.apiToken('login');
    await bot.callApi({ action: 'login', lgname: 'Ada@bot', lgpassword: BOT_PASSWORD, lgtoken });
    return bot;
  }

  /** Logs out while a page of the same user waits on another server. */
  async function logOutDuringSlowPage(user: WikiUser, logOut = logOutByPage, location = PAGE): Promise<void> {
    const gate = createServer();
    await once(gate.listen(0, '127.0.0.1'), 'listening');
    const query = `gate=http://127.0.0.1:${(gate.address() as AddressInfo).port}/`;
    const arrival = once(gate, 'request');
    const headers = { cookie: user.cookieHeader() };
    const slowPage = fetch(`${await wiki.addServer()}${location}&${query}`, { headers });
    const [, waiting] = (await arrival) as [unknown, ServerResponse];
    await logOut(user).finally(() => {
      waiting.end();
      gate.close();
    });
    expect((await slowPage).status).toBe(200);
  }

  beforeAll(async () => {
    wiki = await MediaWiki.install();
    await serve(coreClient);
    await wiki.runCommands(
      `php maintenance/createBotPassword.php --appid bot --grants basic Ada ${BOT_PASSWORD}`,
    );
  }, 300_000);
  afterEach(() => {
    proxy.failingDeletes = 0;
  });
  afterAll(() => wiki?.remove());

  it("with core's class, a slow page undoes a logout", async () => {
    await serve(coreClient);
    const user = await logIn();
    const copy = user.twin();
    const changes = await changesOf(() => logOutDuringSlowPage(user));
    expect(changes.slice(changes.indexOf('DELETE 204'))).toContain('POST 201');
    expect(await nameOf(copy)).toBe('Ada');
  });

  describe('with the extension', () => {
    beforeAll(() => serve(kaskExtension, `${NOTE_AFTER_LOGOUT}\n${SINGLE_SIGN_ON}`));
    afterEach(() => expect(wiki.errors()).toEqual([]));

    it.each([
      ['on Special:UserLogout', logIn, logOutByPage, PAGE],
      ['through the API', logIn, logOutByApi, PAGE],
      ['of a bot', logInBot, logOutByApi, '/api.php?action=query&format=json'],
    ])('a slow page does not undo a logout %s', async (_, start, logOut, location) => {
      const user = await start();
      const copy = user.twin();
      const changes = await changesOf(() => logOutDuringSlowPage(user, logOut, location));
      expect(changes.slice(changes.indexOf('DELETE 204'))).toContain('POST 201');
      expect(await nameOf(copy)).toBeUndefined();
    });

    it.each([
      ['a user', logIn],
      ['a bot', logInBot],
    ])('%s with the cookie of a closed key can log in', async (_, start) => {
      const user = await start();
      await logOutByApi(user.twin());
      expect(await nameOf(await start(user))).toBe('Ada');
    });

    it('a session that an extension stores after the logout gets a new key', async () => {
      const user = await logIn();
      const key = user.sessionKey();
      await logOutByApi(user, { note: 'Goodbye' });
      expect(await (await fetch(kask.url(user.sessionKey()))).text()).toContain('Goodbye');
      expect([await nameOf(user), await isClosed(key)]).toEqual([undefined, true]);
    });

    it('a logout succeeds if only its first delete fails', async () => {
      const user = await logIn();
      const copy = user.twin();
      proxy.failingDeletes = 1;
      expect((await user.logOut()).text).toContain(LOGGED_OUT);
      expect([await nameOf(user), await nameOf(copy)]).toEqual([undefined, undefined]);
    });

    it('Special:UserLogout reports an unconfirmed logout, and the next one ends the session', async () => {
      const user = await logIn(new WikiUser(wiki), { isRemembered: true });
      const key = user.sessionKey();
      proxy.failingDeletes = 2;
      const { text } = await user.logOut();
      expect(text).toContain(UNCONFIRMED);
      expect(text).not.toContain(LOGGED_OUT);
      expect((await user.logOut()).text).toContain(LOGGED_OUT);
      expect([await nameOf(user), await isClosed(key)]).toEqual([undefined, true]);
    });

    it('"Keep me logged in" gets a new key if an unconfirmed logout has closed the old one', async () => {
      const user = await logIn(new WikiUser(wiki), { isRemembered: true });
      proxy.failingDeletes = 2;
      expect((await user.logOut()).text).toContain(UNCONFIRMED);
      await fetch(kask.url(user.sessionKey()), { method: 'DELETE', headers: { 'kask-final': 'true' } });
      // The logout form works only if its token was stored.
      await logOutByPage(user);
      expect(await nameOf(user)).toBeUndefined();
    });

    it.each([
      ['a user', logIn],
      ['a bot', logInBot],
    ])('the API reports an unconfirmed logout of %s, and the next one ends the session', async (_, start) => {
      const user = await start();
      const copy = user.twin();
      proxy.failingDeletes = 2;
      expect(await logOutByApi(user)).toMatchObject({
        error: { code: 'kask-logout-unconfirmed', info: expect.stringContaining(UNCONFIRMED) },
      });
      expect(await nameOf(copy)).toBe('Ada');
      expect(await changesOf(() => logOutByApi(user))).toEqual(['DELETE 204']);
      expect([await nameOf(user), await nameOf(copy)]).toEqual([undefined, undefined]);
    });

    it('an unconfirmed logout runs the handlers of other extensions, and sends their cookies', async () => {
      const user = await logIn();
      proxy.failingDeletes = 2;
      expect(await logOutByApi(user, { sso: '1' })).toHaveProperty('error.code', 'kask-logout-unconfirmed');
      expect([user.cookie('UserLogout'), user.cookie('UserLogoutComplete')]).toEqual(['done', 'done']);
    });

    it('a slow page does not restore the session that a second login has replaced', async () => {
      const user = await logIn();
      const copy = user.twin();
      const changes = await changesOf(() => logOutDuringSlowPage(user, logInAgain));
      expect(changes.slice(changes.indexOf('DELETE 204'))).toContain('POST 201');
      expect([await nameOf(user), await nameOf(copy)]).toEqual(['Ada', undefined]);
    });

    it.each([
      [0, {}],
      [2, { error: { code: 'kask-logout-unconfirmed' } }],
    ])(
      'a logout with %d failing deletes ends the sessions that later logins could not delete, or reports it',
      async (failingDeletes, answer) => {
        const user = await logIn();
        const copies: WikiUser[] = [];
        for (let i = 0; i < 2; i++) {
          copies.push(user.twin());
          proxy.failingDeletes = 2;
          await logInAgain(user);
        }
        copies.push(user.twin());
        const names = async () => [
          await nameOf(copies[0]!),
          await nameOf(copies[1]!),
          await nameOf(copies[2]!),
        ];
        expect(await names()).toEqual(['Ada', 'Ada', 'Ada']);
        proxy.failingDeletes = failingDeletes;
        const result = await logOutByApi(user);
        expect([Object.keys(result as object), result]).toMatchObject([Object.keys(answer), answer]);
        expect(await names()).toEqual([failingDeletes ? 'Ada' : undefined, undefined, undefined]);
      },
    );

    it('a login leaves the key of its anonymous session open', async () => {
      const visitor = new WikiUser(wiki);
      await visitor.apiToken('login');
      const key = visitor.sessionKey();
      await logIn(visitor);
      expect(await isClosed(key)).toBe(false);
    });

    it('a login succeeds although the delete of its anonymous session fails', async () => {
      proxy.failingDeletes = 2;
      await logIn();
      expect(proxy.failingDeletes).toBe(0);
    });
  });

  it('a logout leaves the key open if the session ID never changes', async () => {
    await serve(kaskExtension, FIXED_ID);
    const user = new WikiUser(wiki);
    expect(await changesOf(() => logOutByApi(user))).toContain('DELETE 204');
    await expectStoredSession(user);
  });

  it('a session that core deletes after a failed check is stored again under the same ID', async () => {
    const user = new WikiUser(wiki);
    await serve(kaskExtension, FIXED_ID);
    await user.apiToken('csrf');
    await serve(kaskExtension, `${FIXED_ID}\n$wgAuthenticationTokenVersion = '2';`);
    expect(await changesOf(() => nameOf(user))).toContain('DELETE 204');
    await expectStoredSession(user);
  });
});
