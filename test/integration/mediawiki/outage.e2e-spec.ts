import { startChromium } from '../../harness/http/browser.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { coreClient, kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { openBackend, type SessionBackend } from '../../harness/storage/session-backend.js';
import { SessionProxy } from '../../harness/http/session-proxy.js';
import { type WikiPage, WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { freePort } from '../../harness/system/free-ports.js';

jest.setTimeout(120_000);

type Visit = (browser: WikiUser) => Promise<WikiPage>;

/** What a user sees during and after an outage in which the browser opened one page. */
interface Seen {
  status: number;
  /** The user name on the first page after the outage. */
  afterwards: string | undefined;
}

describe.each([
  {
    client: 'the extension',
    settings: kaskExtension,
    seen: { status: 503, afterwards: 'Ada' },
  },
  {
    client: "core's client",
    settings: coreClient,
    seen: { status: 200, afterwards: undefined },
  },
] as const)('MediaWiki with $client', ({ settings, seen }) => {
  let wiki: MediaWiki;
  let backend: SessionBackend;
  let kask: KaskProcess;
  let proxy: SessionProxy;
  let user: WikiUser;
  let editPage: WikiPage;

  const pages: Record<string, Visit> = {
    'an article': (browser) => browser.read('Main Page'),
    'an edit page': (browser) => browser.read('Main Page', { action: 'edit' }),
    'a saved edit': (browser) => browser.save(editPage, 'Written during an outage.'),
    preferences: (browser) => browser.read('Special:Preferences'),
  };

  const start = (port: number): Promise<KaskProcess> =>
    KaskProcess.start({ ...backend.settings, listen_port: port });

  beforeAll(async () => {
    wiki = await MediaWiki.install();
    backend = await openBackend('embedded');
    kask = await start(await freePort());
    proxy = await SessionProxy.start(kask.origin);
    await wiki.serve(settings({ url: `${proxy.origin}${kask.path('')}` }));
    user = new WikiUser(wiki);
    await user.logIn(wiki.admin.name, wiki.admin.password);
    editPage = await user.read('Main Page', { action: 'edit' });
  }, 300_000);
  afterAll(async () => {
    await wiki?.remove();
    await proxy?.stop();
    await kask?.stop();
    await backend?.close();
  });

  it(`${seen.afterwards ? 'keeps' : 'does not keep'} users logged in while the service is down`, async () => {
    const browsers = Object.entries(pages).map(([page, visit]) => ({ page, visit, browser: user.twin() }));
    const found: Record<string, Seen> = {};
    await kask.kill();
    for (const { page, visit, browser } of browsers)
      found[page] = { status: (await visit(browser)).status, afterwards: undefined };
    expect(await new WikiUser(wiki).read('Main Page')).toMatchObject({ status: 200, userName: undefined });
    kask = await start(Number(new URL(kask.origin).port));
    for (const { page, browser } of browsers)
      (found[page] as Seen).afterwards = (await browser.read('Main Page')).userName;
    expect(found).toEqual(Object.fromEntries(Object.keys(pages).map((page) => [page, seen])));
    expect((await user.read('Main Page')).userName).toBe(wiki.admin.name);
  });

  it(`${seen.afterwards ? 'saves' : 'loses'} an edit if a browser sends it again after a 504`, async () => {
    const chromium = await startChromium();
    const page = await chromium.newPage();
    // Scripts and styles are not needed, and a new wiki is slow to build them.
    await page.route('**/load.php*', (route) => route.abort());
    await page.goto(`${wiki.url}/index.php?title=Special:UserLogin`);
    await page.fill('#wpName1', wiki.admin.name);
    await page.fill('#wpPassword1', wiki.admin.password);
    await page.click('#wpLoginAttempt');
    await page.waitForURL(/Main_Page/);
    await page.goto(`${wiki.url}/index.php?title=By+hand&action=edit`);
    await page.fill('#wpTextbox1', 'Typed by hand.');
    proxy.failure = 504;
    await page.click('#wpSave');
    await page.waitForURL(/action=submit/);
    proxy.failure = undefined;
    await page.reload();
    await chromium.close();
    expect((await user.read('By hand')).status).toBe(seen.afterwards ? 200 : 404);
  });
});
