import { KaskProcess } from '../../harness/service/kask.js';
import { type ClientResult, kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const KEY = 'testwiki:MWSession:g1mvh4akca3ajnqr21fb70suul3peqlj';
const DEFAULT_TTL = 86_400;

/** A session as MediaWiki writes it. */
const session = (expires: number): object => ({ data: { userId: 1 }, metadata: { expires } });
const done = (result: unknown): ClientResult => ({ result, error: 0 });

let wiki: MediaWiki;

beforeAll(async () => {
  wiki = await MediaWiki.install();
});
afterAll(() => wiki?.remove());

describe('the MediaWiki extension', () => {
  let kask: KaskProcess;
  const now = (): number => Math.floor(Date.now() / 1_000);
  const call = (...calls: unknown[][]): Promise<ClientResult[]> =>
    wiki.callClient(kaskExtension({ url: kask.url('') }), calls);

  beforeAll(async () => {
    kask = await KaskProcess.start({ storage: 'embedded' });
  });
  afterAll(() => kask?.stop());

  it.each([
    ['an interval', () => 500, 500],
    ['a timestamp', () => now() + 500, 500],
    ['none', () => 0, DEFAULT_TTL],
  ])('sends the expiry of a value: %s', async (_title, expiry, ttlSeconds) => {
    expect(await call(['set', KEY, session(1), expiry()])).toEqual([done(true)]);
    const left = Number((await fetch(kask.url(KEY))).headers.get('kask-ttl'));
    expect([left > ttlSeconds - 120, left <= ttlSeconds]).toEqual([true, true]);
  });

  it('lets a lock expire at the time that MediaWiki sets', async () => {
    expect(await call(['lock', KEY, 0, 300])).toEqual([done(true)]);
    const left = Number((await fetch(kask.url(`${KEY}:lock`))).headers.get('kask-ttl'));
    expect([left > 0, left <= 300]).toEqual([true, true]);
  });

  it('reads a session with the longest key that Kask accepts', async () => {
    const key = KEY.padEnd(1_024, 'a');
    expect(await call(['set', key, 5, 60], ['get', key])).toEqual([done(true), done(5)]);
  });

  it.each(['null', 'false', "''"])('refuses the hmac_key %s', async (key) => {
    const settings = `${kaskExtension({ url: kask.url('') })} $wgObjectCaches['sessions']['hmac_key'] = ${key};`;
    await expect(wiki.callClient(settings, [['get', KEY]])).rejects.toThrow('The hmac_key');
  });

  it('accepts a signed value under another key, as the threat model warns', async () => {
    await call(['set', KEY, 5, 60]);
    await fetch(kask.url(`${KEY}2`), { method: 'PUT', body: await (await fetch(kask.url(KEY))).text() });
    expect(await call(['get', `${KEY}2`])).toEqual([done(5)]);
  });
});

describe('a wiki that cannot read sessions', () => {
  const headers = { cookie: `testwiki_session=${'a'.repeat(32)}` };
  const settings = kaskExtension({ url: 'http://127.0.0.1:1/' });

  describe('with an outage page', () => {
    const loggedIn = { cookie: `${headers.cookie}; testwikiUserID=1` };

    beforeAll(() => wiki.serve(settings));
    afterAll(() => wiki.stop());

    it.each(['index.php', 'api.php?action=query', 'rest.php/v1/page/Main_Page'])(
      'answers 503 at %s and keeps the cookies',
      async (path) => {
        const response = await fetch(`${wiki.url}/${path}`, { headers: loggedIn });
        const [retryAfter, cookies] = [response.headers.get('retry-after'), response.headers.getSetCookie()];
        expect([response.status, retryAfter, cookies]).toEqual([503, '5', []]);
        expect(await response.text()).toContain('If you were logged in, you still are.');
        expect((await fetch(`${wiki.url}/${path}`)).status).toBe(200);
      },
    );

    it('serves scripts and styles', async () => {
      const response = await fetch(`${wiki.url}/load.php?modules=startup&only=scripts`, {
        headers: loggedIn,
      });
      expect(response.status).toBe(200);
    });
  });

  it('starts a new session without an outage page', async () => {
    await wiki.serve(`${settings} $wgObjectCaches['sessions']['outagePage'] = false;`);
    const response = await fetch(`${wiki.url}/index.php`, { headers });
    expect([response.status, response.headers.getSetCookie()]).toEqual([
      200,
      [expect.stringMatching(/^testwiki_session=(?!a{32})\w{32};/)],
    ]);
    await wiki.stop();
  });
});

describe('the steps of "Upgrade MediaWiki" in the README', () => {
  const DOCUMENTED = {
    hasProblem: { remembered: [false, true], other: [true, true] },
    namesAfterwards: ['Ada', 'Ada'],
  };

  /** Returns what the two browsers show for a page and for the edit form in the outage, and afterwards. */
  async function tryRelease(changes = ''): Promise<typeof DOCUMENTED> {
    const kask = await KaskProcess.start({ storage: 'embedded' });
    const serve = (url: string) => wiki.serve(`${kaskExtension({ url })} ${changes}`);
    const [remembered, other] = [new WikiUser(wiki), new WikiUser(wiki)];
    const problemsOf = async (user: WikiUser): Promise<boolean[]> =>
      [await user.read('Main Page'), await user.read('Main Page', { action: 'edit' })].map(({ text }) =>
        text.includes('Temporary problem'),
      );
    const nameOf = async (user: WikiUser) => (await user.read('Main Page')).userName ?? 'anonymous';
    try {
      await serve(kask.url(''));
      await remembered.logIn(wiki.admin.name, wiki.admin.password, { isRemembered: true });
      await other.logIn(wiki.admin.name, wiki.admin.password);
      await serve('http://127.0.0.1:1/');
      const hasProblem = { remembered: await problemsOf(remembered), other: await problemsOf(other) };
      await serve(kask.url(''));
      return { hasProblem, namesAfterwards: [await nameOf(remembered), await nameOf(other)] };
    } finally {
      await kask.stop();
    }
  }

  it('have the documented results with this release', async () => {
    expect(await tryRelease()).toEqual(DOCUMENTED);
  });

  it('show a logout if a release runs the hook SessionCheckInfo before it reads the session', async () => {
    const early = `$wgHooks['SetupAfterCache'][] = 'MediaWiki\\Extension\\Kask\\KaskBagOStuff::onSessionCheckInfo';`;
    expect(await tryRelease(early)).toMatchObject({
      hasProblem: { other: [false, false] },
      namesAfterwards: ['Ada', 'anonymous'],
    });
  });
});
