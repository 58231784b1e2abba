import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type ClientResult, kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';

jest.setTimeout(120_000);

const KEY = 'testwiki:MWSession:g1mvh4akca3ajnqr21fb70suul3peqlj';
/** Error codes of BagOStuff. */
const [UNREACHABLE, UNEXPECTED] = [2, 3];

/**
 * With `?calls=get set other:get`, a page only calls these methods of the session store, or of another store.
 */
const CALLS_IN_PAGE = `$wgObjectCaches['other'] = $wgObjectCaches['sessions'];
if ( isset( $_GET['jobRunner'] ) ) define( 'MEDIAWIKI_JOB_RUNNER', true );
$wgExtensionFunctions[] = static function () {
  foreach ( explode( ' ', $_GET['calls'] ) as $index => $call ) {
    [ $store, $method ] = array_pad( explode( ':', $call ), -2, 'sessions' );
    ObjectCache::getInstance( $store )->$method( "${KEY}$index", 0 );
  }
  exit( 'done' );
};`;

const done = (result: unknown): ClientResult => ({ result, error: 0 });
const failed = (error: number): ClientResult => ({ result: false, error });

let wiki: MediaWiki;

beforeAll(async () => {
  wiki = await MediaWiki.install();
});
afterAll(() => wiki?.remove());

describe('the MediaWiki extension with a failing service', () => {
  interface Reply {
    status: number;
    delayMs?: number;
    body?: string;
    headers?: Record<string, string>;
  }
  let server: Server;
  let settings: string;
  let replies: (Reply | 'silence' | 'reset')[] = [];
  let requests: string[] = [];

  const problem = (status: number, name: string, detail: string): Reply => ({
    status,
    body: JSON.stringify({ type: `https://www.mediawiki.org/wiki/Kask/errors/${name}`, detail }),
  });
  const found: Reply = { status: 200, body: 'JSON..5', headers: { 'Kask-TTL': '9' } };
  const tooLarge = problem(413, 'too_large', 'The value is too large');
  const pending = problem(202, 'delete_pending', 'Not every datacenter has acknowledged the delete yet');
  const [created, deleted] = [{ status: 201 }, { status: 204 }];
  const unavailable = problem(503, 'unavailable', 'Too few replicas');

  beforeAll(async () => {
    server = createServer((request, response) => {
      requests.push(request.method ?? '');
      request.resume();
      const reply = replies.shift() ?? 'silence';
      if (reply === 'reset') request.once('end', () => request.socket.destroy());
      if (typeof reply !== 'string')
        setTimeout(() => response.writeHead(reply.status, reply.headers).end(reply.body), reply.delayMs);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    settings = `${kaskExtension({ url })}
      $wgObjectCaches['sessions'] = [ 'hmac_key' => '', 'allowUnsigned' => true, 'serialization_type' => 'JSON', 'reqTimeout' => 1 ] + $wgObjectCaches['sessions'];`;
  });
  afterAll(() => server?.close().closeAllConnections());

  const get = ['get', KEY];
  const renewal = [get, ['set', KEY, 5, 60]];

  const set = ['set', KEY, 6, 60];
  const remove = ['delete', KEY];
  const change = (key: string): unknown[][] => [
    ['get', key],
    ['set', key, 6, 60],
  ];

  it.each<
    [title: string, calls: unknown[][], given: typeof replies, last: ClientResult, sent: string, log: string]
  >([
    ['repeats a read after a lost connection', [get], ['reset', found], done(5), 'GET GET', ''],
    [
      'does not repeat a read after a timeout',
      [get],
      ['silence'],
      failed(UNREACHABLE),
      'GET',
      'read a session in Kask: (0)',
    ],
    ['does not repeat a write after a lost connection', [set], ['reset'], failed(UNREACHABLE), 'POST', '(0)'],
    ['fails a read for 503', [get], [unavailable], failed(UNEXPECTED), 'GET', '(503) Too few replicas'],
    [
      'fails a read for 400 if its key is valid',
      [get],
      [problem(400, 'bad_request', 'A query string is not allowed here')],
      failed(UNEXPECTED),
      'GET',
      '(400) A query string',
    ],
    [
      'fails a read for 404 from a proxy',
      [get],
      [{ status: 404 }],
      failed(UNEXPECTED),
      'GET',
      '(404) The response is not from Kask',
    ],
    [
      'logs a failed write',
      [['set', KEY, 5]],
      [tooLarge],
      failed(UNEXPECTED),
      'POST',
      'store a session in Kask: (413) The value is too large',
    ],
    [
      'logs a failed logout',
      [['delete', KEY]],
      [unavailable, unavailable],
      failed(UNEXPECTED),
      'DELETE DELETE',
      'delete a session in Kask: (503) Too few',
    ],
    [
      'accepts a pending logout',
      [['delete', KEY]],
      [pending],
      done(true),
      'DELETE',
      'pending in Kask: Not every datacenter',
    ],
    ['sends an unchanged session again', renewal, [found, created], done(true), 'GET POST', ''],
    ['repeats a delete after 503', [remove], [unavailable, deleted], done(true), 'DELETE DELETE', ''],
    ['repeats a delete after a timeout', [remove], ['silence', deleted], done(true), 'DELETE DELETE', ''],
    [
      'does not write a session after a failed delete',
      [get, remove, set],
      [found, unavailable, unavailable],
      done(false),
      'GET DELETE DELETE',
      '(503)',
    ],
    ['does not write a session after a failed read', [get, set], [unavailable], done(false), 'GET', '(503)'],
    [
      'writes a seen-time after a failed read',
      change('global:echo:seen:alert:time:1'),
      [unavailable, created],
      done(true),
      'GET POST',
      '(503)',
    ],
    [
      'does not write a session of CentralAuth after a failed read',
      change('global:session:centralauth:1f'),
      [unavailable],
      done(false),
      'GET',
      '(503)',
    ],
    [
      'writes a lock after a failed read',
      change(`${KEY}:lock`),
      [unavailable, created],
      done(true),
      'GET POST',
      '(503)',
    ],
  ])('%s', async (_title, calls, given, last, sent, log) => {
    [replies, requests] = [given, []];
    const logged = wiki.sessionErrors().length;
    expect((await wiki.callClient(settings, calls)).at(-1)).toEqual(last);
    expect(requests.join(' ')).toBe(sent);
    const lines = wiki.sessionErrors().slice(logged).join('\n');
    expect(lines).toContain(log);
    expect(log === '' ? lines : '').toBe('');
    expect(lines).not.toContain('g1mvh4akca3ajnqr21fb70suul3peqlj');
  });

  it('goes on after two timeouts in a maintenance script', async () => {
    replies = ['silence', 'silence', created];
    expect((await wiki.callClient(settings, [set, set, set])).at(-1)).toEqual(done(true));
  });

  describe('in a web request', () => {
    const slow = { ...created, delayMs: 200 };
    const timedOut = { status: 504, delayMs: 800 };

    async function requestsOf(query: string, given: typeof replies): Promise<string> {
      [replies, requests] = [given, []];
      expect(await (await fetch(`${wiki.url}/index.php?${query}`)).text()).toBe('done');
      return requests.join(' ');
    }

    beforeAll(() => wiki.serve(`${settings}\n${CALLS_IN_PAGE}`));

    it('stops reading and writing after two timeouts, and logs the reason without the key', async () => {
      expect(await requestsOf('calls=get set get set', [])).toBe('GET POST');
      expect(wiki.sessionErrors().at(-1)).toContain('Not sent, because this page has waited too long');
      expect(wiki.sessionErrors().join()).not.toContain('g1mvh4akca3ajnqr21fb70suul3peqlj');
    });

    it.each<[title: string, calls: string, given: typeof replies, sent: string]>([
      [
        'stops after two late 504s, although a read succeeds',
        'set get set set',
        [timedOut, found, timedOut],
        'POST GET POST',
      ],
      [
        'still sends and repeats a delete after two timeouts',
        'set set delete',
        ['silence', 'silence', unavailable, deleted],
        'POST POST DELETE DELETE',
      ],
      [
        'uses another store after two timeouts',
        'set set set other:get',
        ['silence', 'silence', found],
        'POST POST GET',
      ],
      [
        'goes on after isolated timeouts',
        'get set set set',
        ['silence', created, 'silence', created],
        'GET POST POST POST',
      ],
      [
        'goes on after deletes that hang',
        'delete delete set',
        ['silence', 'silence', 'silence', 'silence', created],
        'DELETE DELETE DELETE DELETE POST',
      ],
      ['goes on after quick failures', 'set set set', [unavailable, unavailable, created], 'POST POST POST'],
    ])('%s', async (_title, calls, given, sent) => {
      expect(await requestsOf(`calls=${calls}`, given)).toBe(sent);
    });

    it('sends all requests to a slow service', async () => {
      const given = Array<Reply>(9).fill(slow);
      await requestsOf(`calls=${given.map(() => 'set').join(' ')}`, given);
      expect(requests).toHaveLength(9);
    });

    it('goes on after two timeouts in a job runner', async () => {
      expect(await requestsOf('calls=set set set&jobRunner', ['silence', 'silence', created])).toBe(
        'POST POST POST',
      );
    });
  });
});
