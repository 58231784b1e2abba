import path from 'node:path';
import { CookieJar } from '../../harness/http/cookie-jar.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
import { SessionProxy } from '../../harness/http/session-proxy.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const CENTRAL_AUTH = `require '${path.join(REPOSITORY, 'test/harness/mediawiki/central-auth.php')}';`;
const COOKIE = 'centralauth_Session';

let wiki: MediaWiki;
let kask: KaskProcess;
let proxy: SessionProxy;

beforeAll(async () => {
  [wiki, kask] = await Promise.all([MediaWiki.install(), KaskProcess.start({ storage: 'embedded' })]);
  proxy = await SessionProxy.start(kask.origin);
  await wiki.serve(`${kaskExtension({ url: proxy.origin + kask.path('') })}\n${CENTRAL_AUTH}`);
}, 300_000);
afterEach(() => {
  proxy.failingReads = undefined;
  proxy.failingWrites = undefined;
  proxy.failingDeletes = 0;
  expect(wiki.errors()).toEqual([]);
});
afterAll(async () => {
  await wiki?.remove();
  await proxy?.stop();
  await kask?.stop();
});

const nameOf = async (user: WikiUser): Promise<string | undefined> =>
  (await user.read('Special:BlankPage')).userName;

const browserWith = (cookies: Record<string, string>): WikiUser =>
  new WikiUser(wiki, new CookieJar(new Map(Object.entries(cookies))));

/**
 * Returns the browser, and the same browser on another wiki of the cookie domain, where its session has
 * expired.
 */
async function logIn(): Promise<[here: WikiUser, elsewhere: WikiUser]> {
  const cookies = new CookieJar();
  const user = new WikiUser(wiki, cookies);
  expect((await user.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe('Ada');
  return [user, browserWith({ [COOKIE]: cookies.get(COOKIE) ?? '', testwiki_session: 'a'.repeat(32) })];
}

describe('a wiki with CentralAuth', () => {
  it.each<[string, (user: WikiUser) => Promise<unknown>]>([
    ['on Special:UserLogout', (user) => user.logOut()],
    [
      'through the API',
      async (user) => user.callApi({ action: 'logout', token: await user.apiToken('csrf') }),
    ],
  ])('ends the login on all wikis at a logout %s whose delete fails', async (_, logOut) => {
    const [user, elsewhere] = await logIn();
    proxy.failingDeletes = 2;
    expect(JSON.stringify(await logOut(user))).toContain('you may still be logged in');
    expect([await nameOf(user), await nameOf(elsewhere)]).toEqual([undefined, undefined]);
  });

  it('gives the reason for a login whose central session is not stored', async () => {
    proxy.failingWrites = /^global:session:/;
    expect(await new WikiUser(wiki).logIn(wiki.admin.name, wiki.admin.password)).toMatchObject({
      status: 503,
      text: expect.stringContaining('The wiki cannot complete a login at the moment'),
    });
  });

  it('completes a login although the read of its new central ID fails', async () => {
    const user = new WikiUser(wiki);
    const { name: username, password } = wiki.admin;
    const login = { username, password, logintoken: await user.apiToken('login'), loginreturnurl: wiki.url };
    proxy.failingReads = /^global:session:/;
    expect(await user.callApi({ action: 'clientlogin', ...login })).toHaveProperty(
      'clientlogin.status',
      'PASS',
    );
    proxy.failingReads = undefined;
    expect(await nameOf(user)).toBe('Ada');
  });

  it('keeps a user logged in whose central session cannot be read at an automatic login on another domain', async () => {
    const [user] = await logIn();
    const [, autoLogIn = ''] = /centralauth_Session=(\w+)/.exec(user.cookieHeader()) ?? [];
    proxy.failingReads = /^global:session:/;
    await new WikiUser(wiki).read('Special:BlankPage', { autoLogIn });
    proxy.failingReads = undefined;
    expect([autoLogIn.length, await nameOf(user)]).toEqual([32, 'Ada']);
  });

  it('keeps a user logged in whose central session cannot be read', async () => {
    const [user] = await logIn();
    proxy.failingReads = /^global:session:/;
    expect((await user.read('Special:BlankPage')).status).toBe(503);
    proxy.failingReads = undefined;
    expect(await nameOf(user)).toBe('Ada');
  });

  it.each([
    ['all writes', /./],
    ['writes of central sessions', /^global:session:/],
  ])('keeps a user logged in who opens another wiki while %s fail', async (_, keys) => {
    const [, elsewhere] = await logIn();
    proxy.failingWrites = keys;
    expect([await nameOf(elsewhere), await nameOf(elsewhere)]).toEqual(['Ada', 'Ada']);
    proxy.failingWrites = undefined;
    expect(await nameOf(elsewhere)).toBe('Ada');
  });

  it.each([
    ['a NUL in the central cookie', COOKIE, '%00'],
    ['invalid UTF-8 in the central cookie', COOKIE, '%FF'],
    ['a long central cookie', COOKIE, 'a'.repeat(2_000)],
    ["a long cookie of core's session", 'testwiki_session', 'a'.repeat(2_000)],
  ])('treats a visitor with %s as anonymous, and allows a login', async (_, name, value) => {
    const failures = (): string[] => wiki.sessionErrors().filter((line) => line.includes('in Kask'));
    const logged = failures();
    const visitor = browserWith({ [name]: value });
    expect(await visitor.read('Special:BlankPage')).toMatchObject({ status: 200, userName: undefined });
    expect((await visitor.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe('Ada');
    expect(failures()).toEqual(logged);
  });
});

describe('a change of the password with CentralAuth', () => {
  const centralIdOf = (user: WikiUser): string =>
    /centralauth_Session=(\w+)/.exec(user.cookieHeader())?.[1] ?? '';

  async function changePassword(): Promise<[user: WikiUser, copy: WikiUser]> {
    const [user, copy] = await logIn();
    const { password } = wiki.admin;
    await user.submit(await user.read('Special:ChangePassword'), 'wpAuthToken', {
      password,
      retype: password,
    });
    return [user, copy];
  }

  it('logs out a copy of the cookies, but not the user', async () => {
    const [user, copy] = await changePassword();
    expect([await nameOf(user), await nameOf(copy)]).toEqual(['Ada', undefined]);
  });

  it.each<[string, (key: string) => unknown]>([
    ['is still stored', () => undefined],
    ['has expired', (key) => fetch(kask.url(key), { method: 'DELETE' })],
    ['cannot be read', (key) => (proxy.failingReads = new RegExp(key))],
    ['cannot be replaced', () => (proxy.failingWrites = /./)],
  ])('holds after a renewal on another wiki, whose central session %s', async (_, prepare) => {
    const [user, copy] = await changePassword();
    const [centralId, idBefore] = [centralIdOf(copy), centralIdOf(user)];
    await user.read('Special:BlankPage', { centralId });
    await prepare(`global:session:centralauth:${centralId}`);
    await user.read('Special:BlankPage', { renew: '1' });
    proxy.failingReads = undefined;
    expect([await nameOf(user), await nameOf(copy)]).toEqual(['Ada', undefined]);
    // This wiki would never renew the central session that the browser had.
    const isReplaced = centralIdOf(user) !== idBefore;
    expect(isReplaced).toBe(proxy.failingWrites === undefined);
  });
});

describe('a user of CentralAuth with "Keep me logged in"', () => {
  async function logInAs(name: string): Promise<WikiUser> {
    const user = new WikiUser(wiki);
    expect((await user.logIn(name, wiki.admin.password, { isRemembered: true })).userName).toBe(name);
    return user;
  }

  it('reads during an outage on a wiki where the browser has no session', async () => {
    const cookies = new Map(new URLSearchParams((await logInAs('Ada')).cookieHeader().replaceAll('; ', '&')));
    cookies.delete('testwiki_session');
    const elsewhere = new WikiUser(wiki, new CookieJar(cookies));
    proxy.failingReads = /./;
    proxy.failingWrites = /./;
    expect([await nameOf(elsewhere), await nameOf(elsewhere)]).toEqual(['Ada', 'Ada']);
  });

  it('stays logged in if the central session cannot be read at a change of the password', async () => {
    await wiki.runCommands(`php maintenance/run.php createAndPromote Grace '${wiki.admin.password}'`);
    const user = await logInAs('Grace');
    const copy = user.twin();
    const form = await user.read('Special:ChangePassword');
    const password = 'another long password';
    proxy.failingReads = /^global:session:/;
    const { status } = await user.submit(form, 'wpAuthToken', { password, retype: password });
    proxy.failingReads = undefined;
    expect([status, await nameOf(user), await nameOf(copy)]).toEqual([200, 'Grace', undefined]);
  });
});
