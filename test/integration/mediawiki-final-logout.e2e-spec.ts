import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { KaskProcess } from '../harness/kask.js';
import { coreClient, kaskExtension, MediaWiki } from '../harness/mediawiki.js';
import { SessionProxy } from '../harness/session-proxy.js';
import { WikiUser } from '../harness/wiki-user.js';

jest.setTimeout(120_000);

const BOT_PASSWORD = 'b'.repeat(32);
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

let kask: KaskProcess;
let proxy: SessionProxy;

beforeAll(async () => {
  kask = await KaskProcess.start({ storage: 'embedded' });
  proxy = await SessionProxy.start(kask.origin);
});
afterAll(async () => {
  await proxy?.stop();
  await kask?.stop();
});

/** Returns the requests of an action that are not reads, such as `DELETE 204`. */
async function changesOf(action: () => Promise<unknown>): Promise<string[]> {
  const before = proxy.requests.length;
  await action();
  const changes = proxy.requests.slice(before).filter(({ method }) => method !== 'GET');
  return changes.map(({ method, status }) => `${method} ${status}`);
}

/** Returns the user that a copy of the cookies is logged in as. MediaWiki would delete those of an absent session. */
async function nameOf(browser: WikiUser): Promise<string | undefined> {
  type UserInfo = { query: { userinfo: { id: number; name: string } } };
  const { query } = await browser.twin().callApi<UserInfo>({ action: 'query', meta: 'userinfo' });
  return query.userinfo.id === 0 ? undefined : query.userinfo.name;
}

const logOutByApi = async (browser: WikiUser): Promise<unknown> =>
  browser.callApi({ action: 'logout', token: await browser.apiToken('csrf') });

describe('MediaWiki', () => {
  let wiki: MediaWiki;

  const serve = (client: typeof kaskExtension): Promise<void> =>
    wiki.serve(`${client({ url: `${proxy.origin}${kask.path('')}` })}\n${SLOW_PAGE}`);

  async function logIn(options = {}): Promise<WikiUser> {
    const user = new WikiUser(wiki);
    expect((await user.logIn(wiki.admin.name, wiki.admin.password, options)).userName).toBe('Ada');
    return user;
  }

  async function logInBot(): Promise<WikiUser> {
    await wiki.runCommands(
      `php maintenance/createBotPassword.php --appid bot --grants basic Ada ${BOT_PASSWORD}`,
    );
    const bot = new WikiUser(wiki);
    const lgtoken = await bot.apiToken('login');
    await bot.callApi({ action: 'login', lgname: 'Ada@bot', lgpassword: BOT_PASSWORD, lgtoken });
    return bot;
  }

  /** Logs out while a page of the same user waits on another server. */
  async function logOutDuringSlowPage(user: WikiUser): Promise<void> {
    const gate = createServer();
    await once(gate.listen(0, '127.0.0.1'), 'listening');
    const query = { gate: `http://127.0.0.1:${(gate.address() as AddressInfo).port}/` };
    const arrival = once(gate, 'request');
    const slowPage = user.twin(await wiki.addServer()).read('Special:BlankPage', query);
    const [, waiting] = (await arrival) as [unknown, ServerResponse];
    const page = await user.logOut().finally(() => {
      waiting.end();
      gate.close();
    });
    expect(page.text).toContain(LOGGED_OUT);
    expect((await slowPage).status).toBe(200);
  }

  beforeAll(async () => {
    wiki = await MediaWiki.install();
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
    beforeAll(() => serve(kaskExtension));
    afterEach(() => expect(wiki.errors()).toEqual([]));

    it('a slow page does not undo a logout', async () => {
      const user = await logIn();
      const copy = user.twin();
      const changes = await changesOf(() => logOutDuringSlowPage(user));
      expect(await nameOf(copy)).toBeUndefined();
      expect(new Set(changes.slice(changes.indexOf('DELETE 204') + 1))).toEqual(new Set(['POST 412']));
      const log = wiki.sessionErrors().join('\n');
      expect(log).toContain('Dropped a write');
      expect(log).not.toContain(copy.cookie('_session'));
    });

    it('a logout succeeds if only its first delete fails', async () => {
      const user = await logIn();
      const copy = user.twin();
      proxy.failingDeletes = 1;
      expect((await user.logOut()).text).toContain(LOGGED_OUT);
      expect([await nameOf(user), await nameOf(copy)]).toEqual([undefined, undefined]);
    });

    it('Special:UserLogout reports an unconfirmed logout, and the next one ends the session', async () => {
      const user = await logIn({ isRemembered: true });
      const key = user.sessionKey();
      proxy.failingDeletes = 2;
      const { text } = await user.logOut();
      expect(text).toContain(UNCONFIRMED);
      expect(text).not.toContain(LOGGED_OUT);
      expect((await user.logOut()).text).toContain(LOGGED_OUT);
      expect([await nameOf(user), (await fetch(kask.url(key))).status]).toEqual([undefined, 404]);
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

    it('a login succeeds although the delete of its anonymous session fails', async () => {
      proxy.failingDeletes = 2;
      await logIn();
      expect(proxy.failingDeletes).toBe(0);
    });
  });
});
