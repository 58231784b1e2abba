import type { Browser } from 'playwright-core';
import { startChromium, WatchedTab } from '../../harness/http/browser.js';
import { findForm } from '../../harness/http/html-form.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { SessionProxy } from '../../harness/http/session-proxy.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const CODE = 'kask-sessions-unavailable';
const REASON = expect.stringContaining('cannot read or store sessions') as string;
const NO_LOGIN = 'The wiki cannot complete a login at the moment';
const SUBMIT = 'index.php?title=Sandbox&action=submit';

/** Replaces core's session provider with one that finds the user in another cookie. */
const CENTRAL_PROVIDER = `class CentralProvider extends MediaWiki\\Session\\CookieSessionProvider {
  protected function getUserInfoFromCookies( $request ) {
    return [ $request->getCookie( 'User', 'central_' ), null, null ];
  }
}
$wgSessionProviders[MediaWiki\\Session\\CookieSessionProvider::class]['class'] = CentralProvider::class;`;

/** Stands in for OAuth: a header logs the client in, and determines the ID of its session. */
const OAUTH = `class OAuthProvider extends MediaWiki\\Session\\ImmutableSessionProviderWithCookie {
  public function provideSessionInfo( $request ) {
    $credentials = $request->getHeader( 'Authorization' );
    return !$credentials ? null : new MediaWiki\\Session\\SessionInfo( 100, [
      'provider' => $this, 'id' => $this->hashToSessionId( $credentials ), 'persisted' => true, 'forceUse' => true,
      'userInfo' => MediaWiki\\Session\\UserInfo::newFromName( 'Ada', true ),
    ] );
  }
  public function safeAgainstCsrf() { return true; }
}
$wgSessionProviders[] = [ 'class' => OAuthProvider::class ];`;

/** With `?job=ID`, a request changes another session, as the job of an upload does. */
const JOB = `$wgHooks['BeforeInitialize'][] = static function () {
  if ( !isset( $_GET['job'] ) ) return;
  $session = MediaWiki\\Session\\SessionManager::singleton()->getSessionById( $_GET['job'], true );
  $session->set( 'upload', 'done' );
  $session->persist();
};`;

/** Adds a second form to an account creation. The account exists when that form is shown. */
const SECOND_STEP = `use MediaWiki\\Auth;
class SecondStep extends Auth\\AbstractSecondaryAuthenticationProvider {
  public function getAuthenticationRequests( $action, $options ) { return []; }
  public function beginSecondaryAuthentication( $user, $requests ) {
    return Auth\\AuthenticationResponse::newAbstain();
  }
  public function beginSecondaryAccountCreation( $user, $creator, $requests ) {
    $ok = wfMessage( 'ok' );
    return Auth\\AuthenticationResponse::newUI( [ new Auth\\ButtonAuthenticationRequest( 'ok', $ok, $ok ) ], $ok );
  }
  public function continueSecondaryAccountCreation( $user, $creator, $requests ) {
    return Auth\\AuthenticationResponse::newPass();
  }
}
$wgAuthManagerAutoConfig['secondaryauth'][] = [ 'class' => SecondStep::class ];`;

let kask: KaskProcess;
let proxy: SessionProxy;
let wiki: MediaWiki;
let user: WikiUser;

const serve = (settings = ''): Promise<void> =>
  wiki.serve(`${kaskExtension({ url: `${proxy.origin}${kask.path('')}` })}\n${settings}`);
const logIn = (browser: WikiUser, options = {}) =>
  browser.logIn(wiki.admin.name, wiki.admin.password, options);

/** Posts a form as the user who is logged in. */
function post(path: string, fields: Record<string, string>, headers = {}): Promise<Response> {
  const request = { method: 'POST', body: new URLSearchParams(fields) };
  return fetch(`${wiki.url}/${path}`, { ...request, headers: { cookie: user.cookieHeader(), ...headers } });
}

function endOutage(): void {
  proxy.failure = undefined;
  proxy.failingReads = undefined;
  proxy.failingWrites = undefined;
}

beforeAll(async () => {
  wiki = await MediaWiki.install();
  kask = await KaskProcess.start({ storage: 'embedded' });
  proxy = await SessionProxy.start(kask.origin);
  await serve();
  user = new WikiUser(wiki);
  await logIn(user);
}, 300_000);
afterEach(() => {
  endOutage();
  expect(wiki.errors()).toEqual([]);
});
afterAll(async () => {
  await wiki?.remove();
  await proxy?.stop();
  await kask?.stop();
});

describe('an edit during an outage', () => {
  let chromium: Browser;

  beforeAll(async () => {
    chromium = await startChromium();
  });
  afterAll(() => chromium?.close());

  it('stays in the browser, and is saved under the name of the user afterwards', async () => {
    const text = '\n== Tides ==\nThe Moon causes two tides a day. </textarea><b>&amp; "ü" 🌊';
    const tab = await WatchedTab.open(chromium, 'about:blank');
    const { page } = tab;
    const cookies = ['_session', 'UserID'].map((name) => ({
      name: wiki.id + name,
      value: user.cookie(name),
    }));
    await page.context().addCookies(cookies.map((cookie) => ({ ...cookie, url: wiki.url })));
    // Scripts and styles are not needed, and a new wiki is slow to build them.
    await page.route('**/load.php*', (route) => route.abort());
    await page.goto(`${wiki.url}/index.php?title=Tides&action=edit`);
    await page.fill('#wpTextbox1', text);
    await page.fill('#wpSummary', '"><i>tides');
    proxy.failure = 504;
    await page.click('#wpSave');
    await page.waitForURL(/action=submit/);
    await Promise.all([page.waitForEvent('load'), page.click('text="Try again"')]);
    expect(await page.textContent('h1')).toBe('Your edit has not been saved');
    expect(await page.inputValue('#wpTextbox1')).toBe(text);
    await tab.screenshot('mediawiki-outage-desktop');
    await page.setViewportSize({ width: 360, height: 740 });
    await tab.screenshot('mediawiki-outage-phone');
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(360);
    expect(await tab.axe()).toEqual([]);

    endOutage();
    await page.click('text="Try again"');
    await page.waitForURL((url) => !url.search.includes('action=submit'));
    const query = { action: 'query', titles: 'Tides', prop: 'revisions', rvprop: 'user|comment|content' };
    expect(await user.callApi({ ...query, formatversion: '2' })).toMatchObject({
      query: { pages: [{ revisions: [{ user: 'Ada', comment: '"><i>tides', content: text }] }] },
    });
  });

  it('is not saved anonymously if the session has expired meanwhile', async () => {
    const editor = new WikiUser(wiki);
    await logIn(editor);
    const editPage = await editor.read('Expired', { action: 'edit' });
    proxy.failure = 504;
    const { fields } = findForm((await editor.save(editPage, 'Typed by Ada.')).html, 'wpTextbox1');
    endOutage();
    await fetch(kask.url(editor.sessionKey()), { method: 'DELETE' });
    const again = await editor.submit(editPage, 'wpTextbox1', { ...fields, wpTextbox1: 'Typed by Ada.' });
    expect(fields.wpEditToken).toBe(findForm(editPage.html, 'wpTextbox1').fields.wpEditToken);
    expect(again.text).toContain('Typed by Ada.');
    expect((await user.read('Expired')).status).toBe(404);
  });

  it('repeats the posted fields without passwords, adds no token, and cannot be framed or cached', async () => {
    const kept = { wpPreview: '1', 'header[a b]': 'x=&y', '"><script>': '"><script>' };
    proxy.failure = 504;
    const response = await post(SUBMIT, { wpTextbox1: '</textarea><script>', wpPassword: 'secret', ...kept });
    const html = await response.text();
    expect(findForm(html, 'wpTextbox1')).toEqual({ action: '', fields: kept });
    expect(html).not.toMatch(/<script|secret/);
    expect(Object.fromEntries(response.headers)).toMatchObject({
      'cache-control': 'no-store',
      'x-frame-options': 'DENY',
      'content-security-policy': expect.stringContaining("default-src 'none'"),
    });
  });

  it('repeats nothing of another form', async () => {
    proxy.failure = 504;
    const response = await post('index.php?title=Special:UserLogin', {
      wpName: 'secret',
      wpTextbox1: 'secret',
    });
    const html = await response.text();
    expect(html).toContain('Nothing was saved');
    expect(html).not.toContain('secret');
  });
});

describe('a visitor who has opened the login form', () => {
  let visitor: WikiUser;

  beforeEach(() => {
    visitor = new WikiUser(wiki);
  });

  it('reads during an outage with one request to Kask, and can use the form afterwards', async () => {
    const form = await visitor.read('Special:UserLogin');
    const [cookies, before] = [visitor.cookieHeader(), proxy.requests.length];
    proxy.failure = 504;
    expect(await visitor.read('Main Page', { redirect: 'no' })).toMatchObject({
      status: 200,
      userName: undefined,
    });
    expect(proxy.requests.slice(before).map(({ method }) => method)).toEqual(['GET']);
    expect((await visitor.read('Special:UserLogin')).text).toContain(NO_LOGIN);
    expect(visitor.cookieHeader()).toBe(cookies);
    endOutage();
    const entered = { wpName: wiki.admin.name, wpPassword: wiki.admin.password };
    expect((await visitor.submit(form, 'wpLoginToken', entered)).userName).toBe('Ada');
  });

  it('keeps the text of an edit', async () => {
    await visitor.read('Special:UserLogin');
    proxy.failure = 504;
    const page = await visitor.edit('Sandbox', 'Typed by a visitor.');
    expect(page).toMatchObject({ status: 503, text: expect.stringContaining('Typed by a visitor.') });
  });
});

describe('a user with "Keep me logged in"', () => {
  const USER_INFO = 'api.php?action=query&meta=userinfo&format=json';
  let remembered: WikiUser;

  const get = (path: string, cookie = remembered.cookieHeader()): Promise<Response> =>
    fetch(`${wiki.url}/${path}`, { headers: { cookie } });

  /** Gets a page, and returns it with the cookies that it sets and the methods of its requests to Kask. */
  async function observe(path: string) {
    const before = proxy.requests.length;
    const response = await get(path);
    const html = await response.text();
    // The server finishes a request, with its deferred writes, before it takes the next one.
    await get('COPYING', '');
    const methods = proxy.requests.slice(before).map(({ method }) => method);
    return { html, status: response.status, cookies: response.headers.getSetCookie(), methods };
  }

  beforeAll(async () => {
    remembered = new WikiUser(wiki);
    await logIn(remembered, { isRemembered: true });
  });

  it('reads during an outage, and can save an earlier edit form afterwards', async () => {
    const editPage = await remembered.read('Remembered', { action: 'edit' });
    proxy.failingReads = /./;
    expect(await remembered.read('Main Page')).toMatchObject({ status: 200, userName: 'Ada' });
    expect((await remembered.save(editPage, 'Saved.')).status).toBe(503);
    endOutage();
    await remembered.save(editPage, 'Saved.');
    expect(await remembered.read('Remembered')).toMatchObject({ status: 200, userName: 'Ada' });
  });

  it.each([
    'Sandbox&action=edit',
    'Main_Page&action=delete',
    'Special:MovePage/Main_Page',
    'Special:Preferences',
  ])('gets the outage page instead of the form of %s, without a write or a cookie', async (title) => {
    proxy.failingReads = /./;
    const { html, ...effects } = await observe(`index.php?title=${title}`);
    expect(effects).toEqual({ status: 503, cookies: [], methods: ['GET'] });
    expect(html).toContain('If you were logged in, you still are.');
  });

  it('gets the outage page instead of the form if a new session cannot be stored, and edits afterwards', async () => {
    await fetch(kask.url(remembered.sessionKey()), { method: 'DELETE' });
    proxy.failingWrites = /./;
    expect((await remembered.read('Later', { action: 'edit' })).status).toBe(503);
    endOutage();
    await remembered.edit('Later', 'Saved.');
    expect(await remembered.read('Later')).toMatchObject({ status: 200, userName: 'Ada' });
  });

  it('reads an article that quotes the HTML of a form', async () => {
    await remembered.edit('Quotation', '<input type="hidden" name="wpEditToken">');
    proxy.failingReads = /./;
    expect(await remembered.read('Quotation')).toMatchObject({ status: 200, userName: 'Ada' });
  });

  // A write could replace the session, and a cookie could undo a logout in another tab.
  it.each([
    'index.php?title=Main_Page',
    'index.php?title=Main_Page&action=history',
    'index.php?title=Special:Watchlist',
    USER_INFO,
    'rest.php/v1/page/Main_Page',
  ])('gets %s without a write or a cookie', async (path) => {
    proxy.failingReads = /./;
    expect(await observe(path)).toMatchObject({ status: 200, cookies: [], methods: ['GET'] });
  });

  it('gets no edit token from the API during an outage', async () => {
    proxy.failure = 504;
    const response = await get('api.php?action=query&meta=userinfo|tokens&format=json');
    expect(await response.json()).toHaveProperty('error.code', CODE);
  });

  it.each([
    ['no token', 'Other=', { error: { code: CODE } }],
    ['a wrong token', `Token=${'0'.repeat(32)}`, { query: { userinfo: { id: 0 } } }],
  ])('cannot be impersonated with %s during an outage', async (_, token, answer) => {
    proxy.failure = 504;
    const response = await get(USER_INFO, remembered.cookieHeader().replace(/Token=\w+/, token));
    expect(await response.json()).toMatchObject(answer);
  });
});

it.each([{ isRemembered: false }, { isRemembered: true }])(
  'a logout gets 503 while reads fail, and succeeds afterwards: %j',
  async (options) => {
    const leaving = new WikiUser(wiki);
    await logIn(leaving, options);
    const form = await leaving.read('Special:UserLogout');
    proxy.failingReads = /./;
    expect((await leaving.submit(form, 'wpEditToken', {})).status).toBe(503);
    endOutage();
    expect((await leaving.read('Main Page')).userName).toBe('Ada');
    await leaving.logOut();
    expect(await leaving.read('Main Page')).toMatchObject({ status: 200, userName: undefined });
    // A logout ends all sessions of the account, including the one that other tests use.
    user = new WikiUser(wiki);
    await logIn(user);
  },
);

describe('while only writes fail', () => {
  it.each(['Special:UserLogin', 'Special:CreateAccount'])('%s gives the reason', async (title) => {
    const visitor = new WikiUser(wiki);
    proxy.failingWrites = /./;
    expect(await visitor.read(title)).toMatchObject({ status: 503, text: expect.stringContaining(NO_LOGIN) });
    expect(visitor.cookieHeader()).toBe('');
  });

  it('a login with a form from before gives the reason, and sets no cookie', async () => {
    const visitor = new WikiUser(wiki);
    const form = await visitor.read('Special:UserLogin');
    const cookies = visitor.cookieHeader();
    proxy.failingWrites = /./;
    const entered = { wpName: wiki.admin.name, wpPassword: wiki.admin.password, wpRemember: '1' };
    const page = await visitor.submit(form, 'wpLoginToken', entered);
    expect(page).toMatchObject({ status: 503, text: expect.stringContaining(NO_LOGIN) });
    expect(page.html).not.toContain(wiki.admin.password);
    expect(visitor.cookieHeader()).toBe(cookies);
  });

  it('the API gives the reason for a login and for its token', async () => {
    const visitor = new WikiUser(wiki);
    const logintoken = await visitor.apiToken('login');
    proxy.failingWrites = /./;
    const { name: username, password } = wiki.admin;
    const login = { action: 'clientlogin', username, password, logintoken, loginreturnurl: wiki.url };
    const token = await fetch(`${wiki.url}/api.php?action=query&meta=tokens&type=login&format=json`);
    const error = { error: { code: CODE, info: REASON } };
    expect([token.status, await token.json(), await visitor.callApi(login)]).toMatchObject([
      503,
      error,
      error,
    ]);
  });

  it('a bot that is logged in gets all types of tokens', async () => {
    proxy.failingWrites = /./;
    const answer = await user.callApi({ action: 'query', meta: 'tokens', type: 'csrf|login' });
    expect(answer).toHaveProperty('query.tokens.csrftoken');
  });

  it.each([
    ['a second login', 'Special:UserLogin', 'wpLoginToken'],
    ['a change of the password', 'Special:ChangePassword', 'wpAuthToken'],
  ])('%s logs the user out', async (_, title, field) => {
    const { name, password } = wiki.admin;
    const browser = new WikiUser(wiki);
    await logIn(browser);
    const form = await browser.read(title, { force: 'ChangeCredentials' });
    proxy.failingWrites = /./;
    await browser.submit(form, field, { wpName: name, wpPassword: password, password, retype: password });
    endOutage();
    // A change of the password also ends the session that the other tests use.
    user = new WikiUser(wiki);
    await logIn(user);
    expect(await browser.read('Special:BlankPage')).toMatchObject({ status: 200, userName: undefined });
  });

  it('a user who is logged in can edit', async () => {
    proxy.failingWrites = /./;
    await user.edit('Without writes', 'Saved.');
    expect(await user.read('Without writes')).toMatchObject({ status: 200, userName: 'Ada' });
  });
});

describe('the APIs during an outage', () => {
  beforeEach(() => {
    proxy.failure = 504;
  });

  it.each([
    [{}, { error: { code: CODE, info: REASON } }],
    [{ errorformat: 'plaintext' }, { errors: [{ code: CODE, '*': REASON, module: 'main' }] }],
  ])('answer 503 in JSON for %j', async (parameters, body) => {
    const response = await post('api.php', { action: 'edit', format: 'json', ...parameters });
    const { status, headers } = response;
    expect([status, headers.get('mediawiki-api-error'), await response.json()]).toEqual([503, CODE, body]);
  });

  it('let scripts of other sites read the error', async () => {
    const { status, headers } = await post('api.php?origin=*', { action: 'query', format: 'json' });
    expect([status, headers.get('access-control-allow-origin')]).toEqual([503, '*']);
  });

  it('answer in XML', async () => {
    const response = await post('api.php', { action: 'edit', format: 'xml' });
    expect(await response.text()).toContain(`<api><error code="${CODE}" info="The wiki cannot`);
  });

  it('answer a save of VisualEditor with 200, because mw.Api ignores the body of a 503', async () => {
    const save = { action: 'visualeditoredit', format: 'json', formatversion: '2', errorformat: 'html' };
    const response = await post('api.php', save, { 'x-requested-with': 'XMLHttpRequest' });
    const errors = [{ code: CODE, html: REASON, module: 'main' }];
    expect([response.status, await response.json()]).toEqual([200, { errors }]);
  });

  it('answer in the format of the REST API', async () => {
    const response = await post('rest.php/v1/page', {});
    const body = { httpCode: 503, messageTranslations: { en: REASON } };
    expect([response.status, await response.json()]).toMatchObject([503, body]);
  });
});

describe('a session whose ID is in no cookie', () => {
  const headers = { authorization: 'Bearer token', cookie: 'GeoIP=NL' };

  beforeAll(() => serve(`${OAUTH}\n${JOB}`));
  afterAll(() => serve());

  it('lets an OAuth client read during an outage', async () => {
    proxy.failure = 504;
    const response = await fetch(`${wiki.url}/api.php?action=query&meta=userinfo&format=json`, { headers });
    expect(await response.json()).toHaveProperty('query.userinfo.name', 'Ada');
  });

  it('lets an OAuth client edit through the REST API during an outage', async () => {
    proxy.failure = 504;
    const response = await fetch(`${wiki.url}/rest.php/v1/page`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify({ title: 'With OAuth', source: 'Saved.', comment: '' }),
    });
    expect([response.status, await response.json()]).toMatchObject([201, { source: 'Saved.' }]);
  });

  it('gives an OAuth client an invalid token after a failed read, and a valid one at the next attempt', async () => {
    const call = async (fields: Record<string, string>): Promise<unknown> =>
      (await post('api.php', { format: 'json', type: 'csrf', ...fields }, headers)).json();
    const checkNewToken = async (): Promise<unknown> => {
      const { query } = (await call({ action: 'query', meta: 'tokens' })) as {
        query: { tokens: { csrftoken: string } };
      };
      endOutage();
      return call({ action: 'checktoken', token: query.tokens.csrftoken });
    };
    proxy.failingReads = /./;
    expect(await checkNewToken()).toHaveProperty('checktoken.result', 'invalid');
    expect(await checkNewToken()).toHaveProperty('checktoken.result', 'valid');
  });

  it('does not ask an OAuth client to repeat a login, which it does not need', async () => {
    proxy.failure = 504;
    const response = await post('api.php', { action: 'login', format: 'json' }, headers);
    expect(await response.json()).toHaveProperty('login.result', 'Aborted');
  });

  it('is not replaced by a job in a web request that cannot read it', async () => {
    proxy.failingReads = /./;
    const page = await new WikiUser(wiki).read('Special:BlankPage', { job: user.cookie('_session') });
    endOutage();
    expect([page.status, (await user.read('Special:BlankPage')).userName]).toEqual([200, 'Ada']);
  });
});

describe('the outage page', () => {
  afterEach(() => serve());

  it('is not shown to a temporary account, which reads and keeps its cookies', async () => {
    await serve("$wgAutoCreateTempUser['enabled'] = true;");
    const visitor = new WikiUser(wiki);
    await visitor.edit('Temporary', 'Typed by a visitor.');
    const cookies = visitor.cookieHeader();
    expect(cookies).toContain('UserName=~');
    proxy.failure = 504;
    const { status, html } = await visitor.read('Main Page');
    expect([status, visitor.cookieHeader()]).toEqual([200, cookies]);
    expect(html).toContain('"wgUserName":"~');
  });

  it('says that the account may exist if the last step of its creation fails', async () => {
    await serve(SECOND_STEP);
    const [visitor, password] = [new WikiUser(wiki), 'a long password of a new user'];
    const form = await visitor.read('Special:CreateAccount');
    const entered = { wpName: 'Grace', wpPassword: password, retype: password };
    const secondForm = await visitor.submit(form, 'wpCreateaccountToken', entered);
    proxy.failingWrites = /./;
    const page = await visitor.submit(secondForm, 'wpCreateaccountToken', { ok: '1' });
    endOutage();
    expect((await visitor.logIn('Grace', password)).userName).toBe('Grace');
    expect(page).toMatchObject({ status: 503, text: expect.stringContaining('it may already exist') });
  });

  it('is shown to a bot with a cookie, which stays logged in', async () => {
    const [bot, lgpassword] = [new WikiUser(wiki), 'b'.repeat(32)];
    await wiki.runCommands(
      `php maintenance/createBotPassword.php --appid bot --grants basic Ada ${lgpassword}`,
    );
    await bot.callApi({
      action: 'login',
      lgname: 'Ada@bot',
      lgpassword,
      lgtoken: await bot.apiToken('login'),
    });
    const query = { action: 'query', meta: 'userinfo' };
    proxy.failure = 504;
    expect(await bot.callApi(query)).toHaveProperty('error.code', CODE);
    endOutage();
    expect(await bot.callApi(query)).toHaveProperty('query.userinfo.name', 'Ada');
  });

  it('is shown to a user whom only the cookies of another provider name, as in CentralAuth', async () => {
    await serve(CENTRAL_PROVIDER);
    proxy.failure = 504;
    const statusWith = async (cookie: string): Promise<number> =>
      (await fetch(`${wiki.url}/index.php?title=Main_Page`, { headers: { cookie } })).status;
    const session = `${wiki.id}_session=${'a'.repeat(32)}`;
    expect([await statusWith(session), await statusWith(`${session}; central_User=1`)]).toEqual([200, 503]);
  });

  it("is in the wiki's language, with the wiki's own messages", async () => {
    await serve("$wgLanguageCode = 'he';");
    await wiki.runCommands(
      'echo "<עוד רגע>" | php maintenance/run.php edit MediaWiki:Kask-outage-edit-title',
    );
    proxy.failure = 504;
    const html = await (await post(SUBMIT, { wpTextbox1: '' })).text();
    expect(html).toContain('<html lang="he" dir="rtl">');
    expect(html).toMatch(/<h1>&lt;עוד רגע(>|&gt;)<\/h1>/);
  });
});
