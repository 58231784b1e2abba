import path from 'node:path';
import { CookieJar } from '../../harness/http/cookie-jar.js';
import { SessionProxy } from '../../harness/http/session-proxy.js';
import { coreClient, kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';

jest.setTimeout(120_000);

/** A cookie shortens the timeout, so that only the page under test has the short one. */
const SHORT_TIMEOUT = `$wgObjectCaches['sessions']['reqTimeout'] = (int)( $_COOKIE['timeout'] ?? 30 );`;
const SETTINGS = `require '${path.join(REPOSITORY, 'test/harness/mediawiki/central-auth.php')}';\n${SHORT_TIMEOUT}`;

/** An extension stores the session three times before a logout. */
const WRITES_BEFORE_LOGOUT = `$wgHooks['UserLogout'][] = static function ( $user ) {
  $session = $user->getRequest()->getSession();
  foreach ( [ 1, 2, 3 ] as $step ) {
    $session->set( 'step', $step );
    $session->save();
  }
};`;

let wiki: MediaWiki;
let kask: KaskProcess;
let proxy: SessionProxy;
let cookies: Map<string, string>;
let user: WikiUser;

beforeAll(async () => {
  [wiki, kask] = await Promise.all([MediaWiki.install(), KaskProcess.start({ storage: 'embedded' })]);
  proxy = await SessionProxy.start(kask.origin);
}, 300_000);
beforeEach(() => {
  cookies = new Map();
  user = new WikiUser(wiki, new CookieJar(cookies));
});
afterEach(() => expect(wiki.errors()).toEqual([]));
afterAll(async () => {
  await wiki?.remove();
  await proxy?.stop();
  await kask?.stop();
});

const serve = (client: typeof kaskExtension): Promise<void> =>
  wiki.serve(`${client({ url: proxy.origin + kask.path('') })}\n${SETTINGS}\n${WRITES_BEFORE_LOGOUT}`);

const nameOf = async (browser: WikiUser): Promise<string | undefined> =>
  (await browser.read('Special:BlankPage')).userName;

/**
 * Leaves at most `limit` requests with these methods unanswered. Returns the result, and the number of
 * timeouts.
 */
async function whileHanging<Result>(
  methods: RegExp,
  action: () => Promise<Result>,
  limit = Infinity,
): Promise<{ result: Result; timeouts: number }> {
  let timeouts = 0;
  proxy.hangs = (method) => {
    const hangs = methods.test(method) && timeouts < limit;
    if (hangs) timeouts += 1;
    return hangs;
  };
  cookies.set('timeout', '1');
  try {
    const result = await action();
    // The server finishes a request, with its deferred writes, before it takes the next one.
    await (await fetch(`${wiki.url}/COPYING`)).text();
    return { result, timeouts };
  } finally {
    proxy.hangs = undefined;
    cookies.delete('timeout');
  }
}

/** Opens the login form, and returns a function that sends it. */
async function openLoginForm() {
  const form = await user.read('Special:UserLogin');
  return () => user.submit(form, 'wpLoginToken', { wpName: 'Ada', wpPassword: wiki.admin.password });
}

describe.each([
  { name: 'the extension', client: kaskExtension, timeouts: 4, deletes: 2 },
  { name: "core's class", client: coreClient, timeouts: 7, deletes: 1 },
])('a wiki with CentralAuth and $name', ({ client, timeouts, deletes }) => {
  beforeAll(() => serve(client));

  it(`waits for ${timeouts} timeouts to replace an expired session while writes hang`, async () => {
    await user.logIn('Ada', wiki.admin.password, { isRemembered: true });
    await fetch(kask.url(user.sessionKey()), { method: 'DELETE' });
    expect(await whileHanging(/POST|DELETE/, () => nameOf(user))).toEqual({ result: 'Ada', timeouts });
    expect(await nameOf(user)).toBe('Ada');
  });

  it('completes a login while only deletes hang', async () => {
    expect(await whileHanging(/DELETE/, await openLoginForm())).toHaveProperty('timeouts', deletes);
    expect(await nameOf(user)).toBe('Ada');
  });

  it('completes a login whose first two writes hang', async () => {
    expect(await whileHanging(/POST/, await openLoginForm(), 2)).toHaveProperty('timeouts', 2);
    expect(await nameOf(user)).toBe('Ada');
  });
});

describe('while Kask hangs, the extension', () => {
  beforeAll(() => serve(kaskExtension));

  it('shows a page after two timeouts on a wiki where the user has no session', async () => {
    await user.logIn('Ada', wiki.admin.password, { isRemembered: true });
    cookies.delete('testwiki_session');
    expect(await whileHanging(/./, () => nameOf(user))).toEqual({ result: 'Ada', timeouts: 2 });
    expect(await nameOf(user)).toBe('Ada');
  });

  it('gives the reason for a failed login after four timeouts', async () => {
    expect(await whileHanging(/POST|DELETE/, await openLoginForm())).toMatchObject({
      result: { status: 503, text: expect.stringContaining('The wiki cannot complete a login') },
      timeouts: 4,
    });
  });

  it('sends and repeats the delete of a logout after it has stopped writing', async () => {
    await user.logIn('Ada', wiki.admin.password);
    const [key, token] = [user.sessionKey(), await user.apiToken('csrf')];
    proxy.failingDeletes = 1;
    const logout = await whileHanging(/POST/, () => user.callApi({ action: 'logout', token }));
    expect(logout).toEqual({ result: {}, timeouts: 2 });
    expect((await fetch(kask.url(key))).status).toBe(404);
  });
});

describe('a copy of the cookies', () => {
  /** Changes the password to itself, which replaces the session all the same. */
  async function openPasswordForm() {
    const form = await user.read('Special:ChangeCredentials/MediaWiki\\Auth\\PasswordAuthenticationRequest');
    const { password } = wiki.admin;
    return () => user.submit(form, 'wpAuthToken', { password, retype: password });
  }

  async function openSecondLoginForm() {
    const form = await user.read('Special:UserLogin', { force: 'ChangeCredentials' });
    return () => user.submit(form, 'wpLoginToken', { wpName: 'Ada', wpPassword: wiki.admin.password });
  }

  describe.each([
    { outcome: 'is logged out by the extension', client: kaskExtension, copyName: undefined },
    { outcome: "stays logged in with core's class", client: coreClient, copyName: 'Ada' },
  ])('$outcome', ({ client, copyName }) => {
    beforeAll(() => wiki.serve(`${client({ url: proxy.origin + kask.path('') })}\n${SHORT_TIMEOUT}`));

    it.each([
      ['a change of the password', openPasswordForm],
      ['a second login', openSecondLoginForm],
    ])('after %s whose first delete hangs', async (_, openForm) => {
      await user.logIn('Ada', wiki.admin.password);
      const copy = user.twin();
      expect(await whileHanging(/DELETE/, await openForm(), 1)).toHaveProperty('timeouts', 1);
      expect([await nameOf(user), await nameOf(copy)]).toEqual(['Ada', copyName]);
    });
  });

  it('is logged out by a change of the password although both deletes hang', async () => {
    await wiki.serve(`${kaskExtension({ url: proxy.origin + kask.path('') })}\n${SHORT_TIMEOUT}`);
    await user.logIn('Ada', wiki.admin.password);
    const copy = user.twin();
    expect(await whileHanging(/DELETE/, await openPasswordForm())).toHaveProperty('timeouts', 2);
    expect([await nameOf(user), await nameOf(copy)]).toEqual(['Ada', undefined]);
  });
});
