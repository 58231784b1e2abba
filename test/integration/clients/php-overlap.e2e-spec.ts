import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { type Framework, laravel, PhpPages, plainPhp, SYMFONY } from '../../harness/clients/php-pages.js';
import { phpSessionKey } from '../../harness/clients/php.js';
import { requestCounts } from '../../harness/monitoring/metrics.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';

// A slow page reads its session, another page runs, and then the slow page makes its changes.

jest.setTimeout(60_000);

/** A title, the code of the first, the slow and the other page, and the data of the session afterwards. */
type Case = [title: string, first: string, slow: string, other: string, ends: unknown];

let kask: KaskProcess;

beforeAll(async () => {
  kask = await KaskProcess.start({ storage: 'embedded' });
});
afterAll(() => kask?.stop());

const inKask = (framework: Framework) => new PhpPages(framework, kask.url(''));
const urlOf = (id: string) => kask.url(phpSessionKey('app:', id));
/** Lets `$s` stand for `$_SESSION`. */
const expand = (code: string) => code.replace(/\$s\b/g, '$_SESSION');

/** Returns the data that a last page sees after `show`, with the id that the slow page has ended with. */
async function endOf(pages: PhpPages, [first, slow, other]: [string, string, string], show = '') {
  const { id } = await pages.run(expand(first));
  const results = await pages.overlap(id, expand(slow), expand(other));
  expect([results.slow.error, results.other.error]).toEqual([undefined, undefined]);
  const { data, error } = await pages.run(expand(show), results.slow.id);
  return error ?? data;
}

function itEnds(framework: Framework, cases: Case[]): void {
  it.each(cases)('%s', async (_title, first, slow, other, ends) => {
    expect(await endOf(inKask(framework), [first, slow, other])).toEqual(ends);
  });
}

const SHOP = `$s = ['user' => 'Ada', 'cart' => ['map']]`;
const BOOK = `$s['cart'][] = 'book'`;
const PEN = `$s['cart'][] = 'pen'`;

describe("Kask ends like PHP's files, apart from the order of additions,", () => {
  const sorted = (data: unknown): unknown =>
    JSON.parse(JSON.stringify(data), (key, value: string[]) => (key === 'cart' ? value.sort() : value));
  const push = (item: string) => `$session->set('cart', [...$session->get('cart', []), '${item}'])`;

  it.each<[...Case, Framework?]>([
    ['for two items and a logout', SHOP, BOOK, `${PEN}; unset($s['user'])`, { cart: ['book', 'map', 'pen'] }],
    ['for a cart that both create', '$s = []', BOOK, PEN, { cart: ['book', 'pen'] }],
    ['for the same item twice', SHOP, PEN, PEN, { user: 'Ada', cart: ['map', 'pen', 'pen'] }],
    ['for an addition and a removal', SHOP, BOOK, `array_shift($s['cart'])`, { user: 'Ada', cart: ['book'] }],
    ['for an addition to a removed list', SHOP, BOOK, `unset($s['cart'])`, { user: 'Ada' }],
    ['for an emptied session', SHOP, BOOK, '$s = []', []],
    ['for a deleted session', SHOP, BOOK, 'session_destroy()', []],
    [
      'for a change inside a removed entry',
      `$s = ['user' => ['name' => 'Ada'], 'n' => 1]`,
      `$s['user']['seen'] = 1`,
      `unset($s['user'])`,
      { n: 1 },
    ],
    [
      'for a change inside an entry that is set to null',
      `$s['user'] = ['name' => 'Ada']`,
      `$s['user']['seen'] = 1`,
      `$s['user'] = null`,
      { user: null },
    ],
    [
      'for two items and a logout in Symfony',
      `$session->set('user', 'Ada')`,
      push('book'),
      `${push('pen')}; $session->remove('user')`,
      { cart: ['book', 'pen'] },
      SYMFONY,
    ],
  ])('%s', async (...[_title, first, slow, other, ends, application = plainPhp()]) => {
    for (const pages of [inKask(application), new PhpPages(application)])
      expect(sorted(await endOf(pages, [first, slow, other]))).toEqual(ends);
  });
});

describe('in arrays, the merge', () => {
  const onArray = (title: string, before: string, slow: string, other: string, ends: unknown): Case => {
    const inSession = (code: string) => code.replace(/\$a\b/g, "$s['a']");
    return [title, inSession(`$a = ${before}`), inSession(slow), inSession(other), { a: ends }];
  };
  itEnds(plainPhp(), [
    onArray('lets the later change of one value win', '[1, 2]', '$a[0] = 3', '$a[0] = 4; $a[1] = 5', [3, 5]),
    onArray('invents no product in a cart by id', '[1 => 1]', '$a[2] = 1', '$a[2] = 3', { 1: 1, 2: 1 }),
    onArray('stores the same new row of a map once', `[1 => ['x']]`, `$a[2] = ['y']`, `$a[2] = ['y']`, {
      1: ['x'],
      2: ['y'],
    }),
    onArray('keeps the keys of a list with a gap', `[1 => 'x']`, `$a[] = 'y'`, `$a[] = 'z'`, {
      1: 'x',
      2: 'z',
      3: 'y',
    }),
    onArray('appends beside named entries', `['n' => 1]`, `$a[] = 'y'`, `$a[] = 'z'`, {
      n: 1,
      0: 'z',
      1: 'y',
    }),
    onArray(
      'keeps prepended items in front',
      '[1]',
      'array_unshift($a, 2)',
      'array_unshift($a, 3)',
      [2, 3, 1],
    ),
    onArray('multiplies no list that both sort', '[3, 1, 2]', 'sort($a)', 'sort($a)', [1, 2, 3]),
    onArray('multiplies no list that both create', 'null', '$a = [1, 2]', '$a = [1, 2, 3]', [1, 2, 3]),
    onArray('multiplies no list that both fill', '[]', '$a = [1, 2]', '$a = [1, 2]', [1, 2]),
    onArray('mixes no lists that both replace', '[1, 2]', '$a = [3, 4, 5]', '$a = [6, 7, 8]', [3, 4, 5]),
    onArray('changes one of two equal rows', '[[1, 1], [1, 1]]', '$a[0][0] = 2', '$a[0][1] = 3', [
      [2, 3],
      [1, 1],
    ]),
    onArray('removes one of two equal items', '[1, 1]', 'array_pop($a)', '$a[] = 2', [1, 2]),
    onArray('keeps the successor of an item that both remove', '[1]', '$a = [2]', '$a = []', [2]),
    onArray(
      'keeps the successor of a row that both remove',
      `[['type' => 'ok', 'text' => 'a']]`,
      `$a = [['type' => 'error', 'text' => 'b']]`,
      '$a = []',
      [{ type: 'error', text: 'b' }],
    ),
    onArray('restores no removed row for an edit', `[['n' => 1, 'id' => 7]]`, `$a[0]['n']++`, '$a = []', []),
  ]);

  describe('tells rows apart by their id, and', () => {
    const ROWS = `[['n' => 1, 'id' => 7]]`;
    const SWAP = `array_pop($a); $a[] = ['n' => 1, 'id' => 8]`;
    const EDIT = `$a[0]['n'] = 5`;
    itEnds(plainPhp(), [
      onArray("gives a new row no edit of the other page's", ROWS, SWAP, EDIT, [{ n: 1, id: 8 }]),
      onArray("gives the other page's new row no edit", ROWS, EDIT, SWAP, [{ n: 1, id: 8 }]),
      onArray('keeps a new row if both remove the old one', ROWS, SWAP, '$a = []', [{ n: 1, id: 8 }]),
      onArray('lets a row get its first id', `[['n' => 1, 'id' => null]]`, `$a[0]['id'] = 8`, EDIT, [
        { n: 5, id: 8 },
      ]),
    ]);
  });
});

describe('the merge keeps', () => {
  it.each<[...Case, show: string]>([
    [
      'the changes to private properties, and wakes no object',
      `$s['cart'] = new Cart()`,
      `$s['cart']->add('book'); session_write_close(); Cart::$wakeups === 1 || throw new Error()`,
      `$s['cart']->add('pen'); $s['cart']->redeem('SALE')`,
      ['SALE', ['pen', 'book']],
      `$s = array_values((array) $s['cart'])`,
    ],
    [
      'an object in several places, and a cycle',
      `$s['first'] = 1; $s['a'] = new stdClass(); $s['a']->self = $s['a']`,
      `$s['b'] = $s['a']; unset($s['first'])`,
      `$s['a']->n = 2`,
      [true, true, 2],
      `$s = [$s['a'] === $s['b'], $s['a']->self === $s['a'], $s['b']->n]`,
    ],
    [
      'a PHP reference',
      `$s['first'] = [1, 2]; $s['a'] = [1]; $s['b'] = &$s['a']; $s['c'] = Suit::Hearts; $s['d'] = Suit::Hearts`,
      `$s['a'][] = 2`,
      `unset($s['first']); $s['b'][] = 3`,
      [[1, 3, 2, 4], 'Hearts'],
      `$s['a'][] = 4; $s = [$s['b'], $s['d']->name]`,
    ],
    [
      'an object in several places, one of which the page holds by reference',
      `$s['a'] = $s['b'] = $s['c'] = new stdClass(); $s['z'] = $s['y'] = new stdClass()`,
      `$held = &$s['b']; $held->n = 1`,
      `$s['a']->m = 2`,
      [true, true, true, { m: 2, n: 1 }],
      `$s = [$s['a'] === $s['b'], $s['a'] === $s['c'], $s['y'] === $s['z'], $s['a']]`,
    ],
    [
      'both additions to an ArrayObject',
      `$s['a'] = new ArrayObject(['map'])`,
      `$s['a'][] = 'book'`,
      `$s['a'][] = 'pen'`,
      ['map', 'pen', 'book'],
      `$s = $s['a']->getArrayCopy()`,
    ],
    [
      'a Serializable object',
      `$s['a'] = new Legacy(['}'])`,
      `$s['n'] = 1`,
      `$s['a']->data[] = 2`,
      [['}', 2], 1],
      `$s = [$s['a']->data, $s['n']]`,
    ],
    [
      'the entries of an ArrayObject',
      `$s['a'] = new ArrayObject(['user' => 'Ada'])`,
      `$s['a']['n'] = 1`,
      `unset($s['a']['user'])`,
      { n: 1 },
      `$s = $s['a']->getArrayCopy()`,
    ],
    [
      'a date whole',
      `$s['a'] = new DateTime('2020-01-01 UTC')`,
      `$s['a'] = new DateTime('2021-01-01 UTC')`,
      `$s['a'] = new DateTime('2020-01-01 +02:00')`,
      ['2021-01-01T00:00:00+00:00'],
      `$s = [$s['a']->format('c')]`,
    ],
  ])('%s', async (_title, first, slow, other, ends, show) => {
    const pages = inKask(plainPhp());
    expect(await endOf(pages, [first, slow, other], `session_abort(); ${show}`)).toEqual(ends);
  });
});

it('fails a page whose session cannot be merged, and keeps the logout of the other page', async () => {
  const pages = inKask(plainPhp());
  const first = `$o = new stdClass(); $s = ['user' => 'Ada', 'a' => new Legacy([1]), 'b' => $o, 'c' => $o]`;
  const { id } = await pages.run(expand(first));
  // Without an overlap, the format does not matter.
  expect((await pages.run(expand(`$s['n'] = 1`), id)).error).toBeUndefined();
  const { slow } = await pages.overlap(id, expand(`$s['n'] = 2`), expand(`unset($s['user'])`));
  expect(slow.error).toMatch(/^Kask\\KaskNotStored: Another request has changed the session/);
  expect((await pages.run('', id)).data).toEqual({ a: { data: [1] }, b: {}, c: {}, n: 1 });
});

describe('a page that saves twice', () => {
  const SAVE = 'session_write_close(); session_start()';
  itEnds(plainPhp(), [
    [
      'adds its item once',
      SHOP,
      `${BOOK}; ${SAVE}; unset($s['user'])`,
      PEN,
      { cart: ['map', 'pen', 'book'] },
    ],
  ]);

  it('adds its item once if a child of a fork saves it too', async () => {
    const fork = `${BOOK}; if (pcntl_fork() === 0) exit; pcntl_wait($status)`;
    expect(await endOf(inKask(plainPhp()), [SHOP, fork, PEN])).toEqual({
      user: 'Ada',
      cart: ['map', 'pen', 'book'],
    });
  });
});

describe.each(['true', 'false'])('session_regenerate_id(%s) in the slow page', (deletes) => {
  const NEW_ID = `session_regenerate_id(${deletes})`;
  itEnds(plainPhp(), [
    [
      'keeps the changes of both',
      SHOP,
      `${BOOK}; ${NEW_ID}`,
      `${PEN}; unset($s['user'])`,
      { cart: ['map', 'pen', 'book'] },
    ],
    ['does not copy a deleted session', SHOP, `${NEW_ID}; ${NEW_ID}`, 'session_destroy()', []],
    ['does not copy an emptied session', SHOP, NEW_ID, '$s = []', []],
    [
      'keeps a login that is sent twice',
      `$s['n'] = 1`,
      `$s['user'] = 'Ada'; ${NEW_ID}`,
      `$s['user'] = 'Ada'; session_regenerate_id(true)`,
      { n: 1, user: 'Ada' },
    ],
    [
      'stays logged in beside another periodic change of the id',
      `${SHOP}; $s['since'] = 1`,
      `${NEW_ID}; $s['since'] = 3`,
      `session_regenerate_id(true); $s['since'] = 2; ${PEN}`,
      { user: 'Ada', cart: ['map'], since: 3 },
    ],
    ...[`unset($s['user'])`, `$s['user'] = null`, `$s['user'] = 'guest'`].map((logout): Case => [
      `does not undo ${logout} under another new id`,
      SHOP,
      NEW_ID,
      `session_regenerate_id(true); ${logout}`,
      { cart: ['map'] },
    ]),
    [
      'does not undo a logout inside an array or an object under another new id',
      `$s['auth'] = ['user' => 'Ada', 'seen' => 1]; $s['token'] = (object) ['user' => 'Ada', 'n' => 1]`,
      `${NEW_ID}; $s['auth']['seen'] = 2`,
      `session_regenerate_id(true); $s['auth']['user'] = $s['token']->user = null`,
      { auth: { seen: 2 } },
    ],
    [
      'does not undo a logout in the second of two equal arrays',
      `$s['a'] = $s['b'] = ['user' => 'Ada']`,
      NEW_ID,
      `session_regenerate_id(true); $s['a']['n'] = 1; $s['b']['user'] = null`,
      { a: { user: 'Ada' }, b: [] },
    ],
    [
      'does not copy a session that was moved and then deleted',
      SHOP,
      NEW_ID,
      'session_regenerate_id(true); session_write_close(); session_start(); session_destroy()',
      [],
    ],
    [
      'inherits no login from the new id of a planted session',
      `$s['user'] = null; $s['n'] = 1`,
      NEW_ID,
      `session_regenerate_id(true); $s['user'] = 'Ada'; $s['secret'] = 1`,
      { n: 1 },
    ],
    [
      'passes nothing on after its own logout',
      SHOP,
      `$s = []; ${NEW_ID}; $s['n'] = 1`,
      `$s['secret'] = 1`,
      { n: 1 },
    ],
  ]);
});

describe('session_destroy() in the slow page', () => {
  itEnds(plainPhp(), [
    [
      'is followed by a session that has only its own data',
      SHOP,
      `session_destroy(); session_start(); $s['user'] = 'Ada'`,
      'session_destroy()',
      { user: 'Ada' },
    ],
  ]);
});

describe('in Symfony, the merge', () => {
  const ADA = `$session->set('user', 'Ada')`;
  const flash = (text: string) => `$session->getFlashBag()->add('notice', '${text}')`;
  const SHOW = '$session->getFlashBag()->all()';
  const SET = `$session->set('n', 1)`;
  itEnds(SYMFONY, [
    ['keeps two new flash messages', ADA, flash('b'), flash('a'), { user: 'Ada', notice: ['a', 'b'] }],
    [
      'keeps a new flash message, but no shown one',
      `${ADA}; ${flash('a')}`,
      flash('b'),
      SHOW,
      { user: 'Ada', notice: ['b'] },
    ],
    [
      'keeps a flash message that no page has shown',
      `${ADA}; ${flash('a')}`,
      SHOW,
      flash('b'),
      { user: 'Ada', notice: ['b'] },
    ],
    ['keeps a new attribute when a flash message was the only data', flash('a'), SET, SHOW, { n: 1 }],
    ['keeps a new attribute when the last one is removed', ADA, `$session->remove('user')`, SET, { n: 1 }],
    ['does not undo clear()', ADA, SET, '$session->clear()', []],
    ['does not undo invalidate()', ADA, SET, '$session->invalidate()', []],
    ['does not undo invalidate() by migrate()', ADA, '$session->migrate(true)', '$session->invalidate()', []],
    [
      'stays logged in beside another migrate()',
      ADA,
      '$session->migrate(true)',
      '$session->migrate(true)',
      { user: 'Ada' },
    ],
    ['passes nothing on after invalidate()', ADA, '$session->invalidate()', SET, []],
    [
      'does not undo a logout for a new timestamp',
      `${ADA}; ${SET}`,
      `$s['_sf2_meta']['u']++`,
      `$session->remove('user')`,
      { n: 1 },
    ],
  ]);
});

describe('in Laravel', () => {
  const ADA = `$session->put('user', 'Ada')`;
  const push = (item: string) => `$session->push('cart', '${item}')`;
  const LOGOUT = `$session->forget('user')`;

  describe.each(['plain', 'json', 'encrypted'] as const)('with a %s session, the merge', (store) => {
    itEnds(laravel(store), [
      [
        'keeps two items and a logout',
        ADA,
        push('book'),
        `${push('pen')}; ${LOGOUT}`,
        { cart: ['pen', 'book'] },
      ],
      ['does not undo flush()', ADA, push('book'), '$session->flush()', []],
    ]);
  });

  itEnds(laravel(), [
    ['invalidate() holds', ADA, push('book'), '$session->invalidate()', []],
    ['migrate(true) does not undo a logout', ADA, '$session->migrate(true)', '$session->invalidate()', []],
    [
      'a login that is sent twice keeps the cart',
      push('map'),
      `${ADA}; $session->migrate(true)`,
      `${ADA}; $session->migrate(true)`,
      { user: 'Ada', cart: ['map'] },
    ],
    ['regenerate() does not undo a logout', ADA, '$session->regenerate()', LOGOUT, []],
    [
      'a login keeps an item',
      '',
      `${ADA}; $session->migrate(true)`,
      push('pen'),
      { user: 'Ada', cart: ['pen'] },
    ],
    [
      'two saves add an item once',
      ADA,
      `${push('book')}; $session->save(); ${LOGOUT}`,
      push('pen'),
      { cart: ['pen', 'book'] },
    ],
    [
      'the read of another session does no harm',
      ADA,
      `$handler->read('other'); ${push('book')}`,
      LOGOUT,
      { cart: ['book'] },
    ],
  ]);

  it('keeps the CSRF token of a login that is sent twice', async () => {
    const pages = inKask({ ...laravel(), data: '$session->token()' });
    const login = `${ADA}; $session->regenerate(true)`;
    const { slow } = await pages.overlap((await pages.run('')).id, login, login);
    expect((await pages.run('', slow.id)).data).toBe(slow.data);
  });

  it('replaces a session that its encrypter cannot open', async () => {
    const { id } = await inKask(laravel()).run(ADA);
    const pages = inKask(laravel('encrypted'));
    await pages.run(push('pen'), id);
    expect((await pages.run('', id)).data).toEqual({ cart: ['pen'] });
  });

  it('shows the flashed entries of two pages once', async () => {
    const pages = inKask(laravel());
    const { id } = await pages.run(`$session->flash('a', 1)`);
    await pages.overlap(id, `$session->flash('b', 2)`, `$session->flash('c', 3)`);
    expect([(await pages.run('', id)).data, (await pages.run('', id)).data]).toEqual([{ b: 2, c: 3 }, []]);
  });

  it('merges two new sessions under the id of an expired one', async () => {
    const [pages, id] = [inKask(laravel()), 'e'.repeat(40)];
    await pages.overlap(id, push('book'), push('pen'));
    expect((await pages.run('', id)).data).toEqual({ cart: ['pen', 'book'] });
  });

  describe('a save that is repeated after an unknown outcome', () => {
    // A proxy answers the next write with 504.
    let proxy: Server;
    let failure: { isApplied: boolean; meanwhile: () => Promise<unknown> } | undefined;

    beforeAll(async () => {
      const forward = async (request: IncomingMessage, response: ServerResponse) => {
        const { method, url = '', headers } = request;
        const body = method === 'PUT' ? await buffer(request) : null;
        const failing = body ? failure : undefined;
        if (failing) failure = undefined;
        const send = () =>
          fetch(kask.origin + url, {
            method,
            body,
            headers: { 'Kask-TTL': String(headers['kask-ttl'] ?? 60) },
          });
        if (failing) {
          if (failing.isApplied) await send();
          await failing.meanwhile();
          return void response.writeHead(504).end();
        }
        const reply = await send();
        response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(await reply.text());
      };
      proxy = createServer((request, response) => void forward(request, response));
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
    });
    afterAll(() => proxy.close());

    it.each([true, false])(
      'adds an item once, and keeps a later logout, if applied is %s',
      async (isApplied) => {
        const pages = inKask(laravel());
        const { id } = await pages.run(push('map'));
        failure = { isApplied, meanwhile: () => pages.run(push('pen'), id) };
        const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${kask.path('')}`;
        const save = `try { $session->save(); } catch (Kask\\KaskUnavailable) { ${LOGOUT}; }`;
        await new PhpPages(laravel(), url).run(`${ADA}; ${push('book')}; ${save}`, id);
        const cart = isApplied ? ['map', 'book', 'pen'] : ['map', 'pen', 'book'];
        expect((await pages.run('', id)).data).toEqual({ cart });
      },
    );
  });
});

describe('a session at the end of its lifetime', () => {
  const setTtl = (id: string, seconds: number) =>
    fetch(urlOf(id), { method: 'PATCH', headers: { 'Kask-TTL': String(seconds) } });

  it('is stored by a page during which it expires, unless it has been logged out', async () => {
    const pages = inKask(plainPhp());
    async function afterExpiry(isLoggedOut: boolean): Promise<unknown> {
      const { id } = await pages.run(expand(SHOP));
      await setTtl(id, 4);
      const finish = await pages.open(expand(BOOK), id);
      await eventually(async () => expect((await fetch(urlOf(id))).status).toBe(404));
      if (isLoggedOut) await fetch(urlOf(id), { method: 'DELETE', headers: { 'Kask-Final': 'true' } });
      await finish();
      return (await pages.run('', id)).data;
    }
    expect(await Promise.all([false, true].map(afterExpiry))).toEqual([
      { user: 'Ada', cart: ['map', 'book'] },
      [],
    ]);
  });

  it('is renewed as soon as Laravel reads it', async () => {
    const pages = inKask(laravel());
    const { id } = await pages.run('');
    await setTtl(id, 100);
    const finish = await pages.open('', id);
    const { headers } = await fetch(urlOf(id));
    await finish();
    expect(Number(headers.get('kask-ttl'))).toBeGreaterThan(100);
  });
});

describe('a new session under an id whose key is closed', () => {
  async function runUnderClosedId(framework: Framework, code: string) {
    const id = randomBytes(20).toString('hex');
    await fetch(urlOf(id), { method: 'DELETE', headers: { 'Kask-Final': 'true' } });
    return { closedId: id, ...(await inKask(framework).run(expand(code), id)) };
  }

  it('is stored under a new id in strict mode', async () => {
    const { id } = await runUnderClosedId(plainPhp(), `$s['n'] = 1`);
    expect((await inKask(plainPhp()).run('', id)).data).toEqual({ n: 1 });
  });

  it.each([
    ['without strict mode', plainPhp(`['use_strict_mode' => false]`), `$s['n'] = 1`],
    ['in Laravel', laravel(), ''],
  ])('fails %s', async (_title, framework, code) => {
    const { error, closedId } = await runUnderClosedId(framework, code);
    expect(error).toMatch(/^Kask\\KaskNotStored: .* a final logout has closed the key/);
    expect(error).not.toContain(closedId);
  });
});

describe('without an overlap', () => {
  const NEW_IN_LARAVEL = { 'GET 404': 2, 'PUT 201': 1, 'GET 200': 1 };

  async function requestsOf(page: () => Promise<unknown>): Promise<Record<string, number>> {
    const before = await requestCounts(kask);
    await page();
    const added = Object.entries(await requestCounts(kask)).map(
      ([name, n]) => [name, n - (before[name] ?? 0)] as const,
    );
    return Object.fromEntries(added.filter(([, n]) => n > 0));
  }

  it.each([
    ['PHP', plainPhp(), `$s['n'] = 1`, `$s['n'] = 2`, { 'PUT 201': 1 }],
    [
      'PHP without lazy_write',
      plainPhp(`['lazy_write' => false]`),
      `$s['n'] = 1`,
      `$s['n'] = 2`,
      { 'PUT 201': 1 },
    ],
    ['Laravel', laravel(), '', `$session->put('n', 2)`, NEW_IN_LARAVEL],
    ['Laravel with encryption', laravel('encrypted'), '', `$session->put('n', 2)`, NEW_IN_LARAVEL],
  ])(
    'an unchanged page in %s has no second read, and a changed page has one',
    async (_, framework, first, change, forNew) => {
      const pages = inKask(framework);
      let id = '';
      expect(await requestsOf(async () => ({ id } = await pages.run(expand(first))))).toEqual(forNew);
      expect(await requestsOf(() => pages.run('', id))).toEqual({ 'GET 200': 1, 'PATCH 204': 1 });
      expect(await requestsOf(() => pages.run(expand(change), id))).toEqual({ 'GET 200': 2, 'PUT 201': 1 });
    },
  );

  it('the bytes of a page are stored untouched, in any format', async () => {
    const pages = inKask(plainPhp());
    const writes = `$handler->write('any', "\\0one"); $handler->read('any'); $handler->write('any', "\\0two")`;
    expect((await pages.run(writes)).error).toBeUndefined();
    expect(await (await fetch(urlOf('any'))).text()).toMatch(/=\.\0two$/);
  });
});
