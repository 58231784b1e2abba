import { KaskProcess } from '../../harness/service/kask.js';
import { coreClient, kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { openBackend, type SessionBackend } from '../../harness/storage/session-backend.js';
import { type ProxiedRequest, SessionProxy } from '../../harness/http/session-proxy.js';
import { type WikiPage, WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const HOUR = 3_600;

/** Requests of a login, an edit and a logout. */
const walks = new Map<string, ProxiedRequest[]>();

describe.each([
  { store: 'cassandra', client: 'the extension', settings: kaskExtension },
  { store: 'cassandra', client: "core's client", settings: coreClient },
  {
    store: 'embedded',
    client: "core's client with its defaults",
    settings: ({ url }: { url: string }) => coreClient({ url, writeMethod: 'PUT', serialization: 'PHP' }),
  },
] as const)('MediaWiki with $client', ({ store, client, settings }) => {
  const text = `These words outlive the session ${Date.now()}.`;
  let wiki: MediaWiki;
  let backend: SessionBackend;
  let kask: KaskProcess;
  let proxy: SessionProxy;
  let user: WikiUser;

  const serve = (expirySeconds: number): Promise<void> => {
    const url = `${proxy.origin}${kask.path('')}`;
    return wiki.serve(`$wgObjectCacheSessionExpiry = ${expirySeconds};\n${settings({ url })}`);
  };

  beforeAll(async () => {
    wiki = await MediaWiki.install();
    backend = await openBackend(store);
    kask = await KaskProcess.start(backend.settings);
    proxy = await SessionProxy.start(kask.origin);
    await serve(HOUR);
    user = new WikiUser(wiki);
  }, 300_000);
  afterAll(async () => {
    await wiki?.remove();
    await proxy?.stop();
    await kask?.stop();
    await backend?.close();
  });

  it('logs a user in', async () => {
    const page = await user.logIn(wiki.admin.name, wiki.admin.password);
    expect(page).toMatchObject({ status: 200, userName: wiki.admin.name });
    expect((await user.read('Special:Preferences')).text).toContain('User profile');
  });

  it('saves an edit by the user', async () => {
    const page = await user.edit('Page', text);
    expect(page).toMatchObject({ status: 200, userName: wiki.admin.name });
    expect(page.text).toContain(text);
    expect(authorsOf(await user.read('Page', { action: 'history' }))).toEqual([wiki.admin.name]);
  });

  it('stores the session under the key in the cookie', async () => {
    const response = await fetch(kask.url(user.sessionKey()));
    const value = Buffer.from(await response.arrayBuffer());
    expect(value.toString()).toMatch(/^(JSON|PHP)\.[\w+/]{43}=\..*wsUserName/s);
    if (backend.select) expect(await backend.select(user.sessionKey())).toEqual(value);
  });

  it("keeps an idle session for MediaWiki's expiry with the extension, otherwise for default_ttl", async () => {
    const { headers } = await fetch(kask.url(user.sessionKey()));
    expect(Math.round(Number(headers.get('kask-ttl')) / HOUR)).toBe(settings === kaskExtension ? 1 : 24);
  });

  it('renews the session if less than half of its lifetime is left', async () => {
    const before = proxy.requests.length;
    await serve(10 * HOUR);
    expect((await user.read('Main Page')).userName).toBe(wiki.admin.name);
    expect(proxy.requests.slice(before).filter(isWrite)).toHaveLength(1);
  });

  it('deletes the session at logout', async () => {
    const copy = user.twin();
    const key = user.sessionKey();
    const page = await user.logOut();
    expect(page.text).toContain('You are now logged out');
    expect(page.userName).toBeUndefined();
    const refused = await copy.read('Special:Preferences');
    expect(refused.text).toContain('Please log in to change your preferences');
    expect(refused.userName).toBeUndefined();
    expect((await fetch(kask.url(key))).status).toBe(404);
  });

  it('causes no errors', () => {
    walks.set(client, proxy.requests);
    const failed = proxy.requests.filter(({ status }) => status >= 400 && status !== 404);
    expect([...failed, ...wiki.sessionErrors(), ...wiki.errors()]).toEqual([]);
  });
});

describe('the extension', () => {
  const walk = (client: string): ProxiedRequest[] => walks.get(client) as ProxiedRequest[];

  it('sends no more requests than core', () => {
    expect(walk('the extension').length).toBeLessThanOrEqual(walk("core's client").length);
  });
});

function isWrite({ method }: ProxiedRequest): boolean {
  return ['PUT', 'POST'].includes(method);
}

function authorsOf(history: WikiPage): string[] {
  const links = history.html.matchAll(/<a [^>]*class="[^"]*mw-userlink[^"]*"[^>]*><bdi>(.*?)<\/bdi>/g);
  return [...links].map(([, name]) => name as string);
}
