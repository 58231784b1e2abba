import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { KaskProcess } from '../../harness/service/kask.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const CALLS = path.join(REPOSITORY, 'test/harness/mediawiki/store-calls.php');
const CLEAN_UPS = path.join(REPOSITORY, 'test/harness/mediawiki/cleaned-up-core.php');
const OURS = 'MediaWiki\\Extension\\Kask\\KaskBagOStuff';
const UNREACHABLE = 'http://127.0.0.1:1/';

let wiki: MediaWiki;
let kask: KaskProcess;
let origin: string;
/** The method of each request, and the headers that only the configuration can cause. */
let requests: string[] = [];
let failingReads = 0;

const proxy = createServer((incoming: IncomingMessage, response: ServerResponse) => {
  const { method, headers, headersDistinct } = incoming;
  requests.push([method, headers.host, headersDistinct['authorization']].join(' '));
  if (method === 'GET' && failingReads > 0) {
    failingReads -= 1;
    response.writeHead(503).end();
    return;
  }
  const url = kask.origin + new URL(incoming.url ?? '', origin).pathname;
  const forwarded = request(url, { method, headers }, (answer) => {
    answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
  });
  incoming.pipe(forwarded.on('error', () => response.destroy()));
});

const extension = (): string => kaskExtension({ url: origin + kask.path('') });

beforeAll(async () => {
  [wiki, kask] = await Promise.all([MediaWiki.install(), KaskProcess.start({ storage: 'embedded' })]);
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  origin = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}, 300_000);
afterAll(async () => {
  proxy.close().closeAllConnections();
  await wiki?.remove();
  await kask?.stop();
});

describe("the extension's class and RESTBagOStuff", () => {
  const post = { writeMethod: 'POST' };

  async function run(settings: object): Promise<{ results: object; requests: string[] }> {
    requests = [];
    const all = { url: origin + kask.path(''), hmac_key: 'a key', httpParams: post, ...settings };
    const results = JSON.parse(await wiki.runCommands(`php ${CALLS} '${JSON.stringify(all)}'`)) as object;
    return { results, requests };
  }

  beforeAll(() => wiki.serve(extension()));

  it.each<[string, () => object]>([
    ['the defaults', () => ({})],
    ['a url without a final slash', () => ({ url: origin + kask.path('').slice(0, -1) })],
    ['serialization_type PHP', () => ({ serialization_type: 'PHP' })],
    ['serialization_type JSON', () => ({ serialization_type: 'JSON' })],
    ['no hmac_key', () => ({ serialization_type: 'JSON', hmac_key: undefined, allowUnsigned: true })],
    ['writeMethod PUT', () => ({ httpParams: { writeMethod: 'PUT' } })],
    [
      'headers',
      () => ({
        httpParams: {
          ...post,
          readHeaders: { Authorization: 'Basic read\n' },
          writeHeaders: { authorization: 'Basic write', 'Content-Type': 'text/plain', 'Kask-TTL': 500 },
          deleteHeaders: { AUTHORIZATION: 'Basic delete' },
        },
      }),
    ],
    ['proxy', () => ({ url: `http://sessions.invalid${kask.path('')}`, proxy: origin })],
    ['timeouts', () => ({ connTimeout: 10.5, reqTimeout: 20 })],
    ['extendedErrorBodyFields', () => ({ extendedErrorBodyFields: ['type', 'title', 'detail', 'instance'] })],
    ['keyspace, loggroup and reportDupes', () => ({ keyspace: 'other', loggroup: 'x', reportDupes: true })],
    ['segmentationSize', () => ({ segmentationSize: 100 })],
    ['segmentedValueMaxSize', () => ({ segmentationSize: 100, segmentedValueMaxSize: 200 })],
  ])('return the same results and send the same requests with %s', async (_title, settings) => {
    const core = await run({ ...settings(), class: 'RESTBagOStuff' });
    expect(core.results).toMatchObject({ 'overwrite a session': [expect.stringMatching(/"A";\}$/), 0] });
    expect(await run({ ...settings(), class: OURS })).toEqual(core);
  });

  it.each([
    [
      'PHP serialization without a signature',
      { hmac_key: '', allowUnsigned: true },
      'allowUnsigned requires',
    ],
    ['an HTTP client that it would ignore', { client: 'another' }, 'The option client'],
  ])('differ: the extension refuses %s', async (_title, settings, message) => {
    await expect(run({ ...settings, class: OURS })).rejects.toThrow(message);
  });
});

describe('a wiki with the extension', () => {
  async function logIn(settings = ''): Promise<WikiUser> {
    await wiki.serve(`${extension()}\n${settings}`);
    const user = new WikiUser(wiki);
    expect((await user.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe('Ada');
    return user;
  }

  /** Does what a job does that acts for a user, such as an asynchronous upload. */
  const runJob = (user: WikiUser): Promise<string> =>
    wiki.runCommands(`php maintenance/run.php eval <<'END'
$scope = RequestContext::importScopedSession( [ 'sessionId' => '${user.cookie('_session')}', 'userId' => 1, 'ip' => '127.0.0.1', 'headers' => [] ] );
$session = RequestContext::getMain()->getRequest()->getSession(); $session->set( 'upload', 'done' ); $session->persist(); $session->save();
unset( $session, $scope );
END`);

  const stored = async (user: WikiUser): Promise<string> => (await fetch(kask.url(user.sessionKey()))).text();

  it('refuses the second edit of a visitor who may not get a temporary account like the first', async () => {
    await wiki.serve(`${extension()}
      $wgAutoCreateTempUser['enabled'] = true;
      $wgTempAccountCreationThrottle = [];
      $wgHooks['getUserPermissionsErrorsExpensive'][] = static function ( $title, $user, $action, &$result ) {
        $result = 'blockedtitle';
        return !str_ends_with( $action, 'createaccount' );
      };`);
    const visitor = new WikiUser(wiki);
    const edit = async (): Promise<unknown> =>
      visitor.callApi({ action: 'edit', title: 'Page', text: 'a', token: await visitor.apiToken('csrf') });
    const refusal = { error: { code: 'blockedtitle' } };
    expect([await edit(), await edit()]).toMatchObject([refusal, refusal]);
    expect(wiki.errors()).toEqual([]);
  });

  it.each([
    ['declares the types of its HTTP client', 'declareTypes'],
    ['removes SessionManager::singleton()', 'replaceSingletonWithService'],
  ])('keeps a user logged in through an outage if core %s', async (_title, cleanUp) => {
    const user = await logIn(`require '${CLEAN_UPS}'; ${cleanUp}();`);
    failingReads = 1;
    expect((await user.read('Special:BlankPage')).status).toBe(503);
    expect([(await user.read('Special:BlankPage')).userName, wiki.errors()]).toEqual(['Ada', []]);
  });

  it('shows pages while a store of other values is down', async () => {
    const user =
      await logIn(`$wgObjectCaches['seen'] = [ 'url' => '${UNREACHABLE}' ] + $wgObjectCaches['sessions'];
      $wgHooks['BeforePageDisplay'][] = static function () {
        $stores = MediaWiki\\MediaWikiServices::getInstance()->getObjectCacheFactory();
        $stores->getInstance( 'seen' )->get( 'global:echo:seen:alert:time:1' );
      };`);
    expect(await user.read('Main Page')).toMatchObject({ status: 200, userName: 'Ada' });
    expect(wiki.sessionErrors().join()).toContain('Failed to read');
  });

  it('keeps a session that a job could not read', async () => {
    const user = await logIn();
    const before = await stored(user);
    failingReads = 1;
    await runJob(user);
    expect([failingReads, await stored(user)]).toEqual([0, before]);
    await runJob(user);
    expect(await stored(user)).toContain('upload');
    expect((await user.read('Main Page')).userName).toBe('Ada');
  });

  it('replaces an unreadable session whose ID never changes, as with OAuth', async () => {
    const id = 'f'.repeat(32);
    await fetch(kask.url(`${wiki.id}:MWSession:${id}`), { method: 'PUT', body: 'JSON..{}' });
    await wiki.serve(`${extension()}
      class FixedProvider extends MediaWiki\\Session\\ImmutableSessionProviderWithCookie {
        public function provideSessionInfo( $request ) {
          $userInfo = MediaWiki\\Session\\UserInfo::newFromName( 'Ada', true );
          return new MediaWiki\\Session\\SessionInfo( 100,
            [ 'provider' => $this, 'id' => '${id}', 'userInfo' => $userInfo, 'persisted' => true, 'forceUse' => true ] );
        }
      }
      $wgSessionProviders[] = [ 'class' => FixedProvider::class ];`);
    const bot = new WikiUser(wiki);
    const answer = await bot.callApi({
      action: 'checktoken',
      type: 'csrf',
      token: await bot.apiToken('csrf'),
    });
    expect(answer).toMatchObject({ checktoken: { result: 'valid' } });
  });

  it.each([
    ['hmac_key', 'another key'],
    ['serialization_type', 'JSON'],
  ])('logs a session with another %s, keeps it in a job, and allows a new login', async (name, value) => {
    const user = await logIn();
    const before = await stored(user);
    await wiki.serve(`${extension()} $wgObjectCaches['sessions']['${name}'] = '${value}';`);
    await runJob(user);
    expect(await stored(user)).toBe(before);
    const log = wiki.sessionErrors().join('\n');
    expect(log).toContain('does not match hmac_key or serialization_type');
    expect(log).not.toContain(user.cookie('_session'));
    expect((await user.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe('Ada');
  });
});
