import { randomBytes } from 'node:crypto';
import { type Framework, laravel, PhpPages, plainPhp } from '../../harness/clients/php-pages.js';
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

describe('a slow page', () => {
  itEnds(plainPhp(), [
    ['stores its session whole', SHOP, BOOK, PEN, { user: 'Ada', cart: ['map', 'book'] }],
    ['does not restore an emptied session', SHOP, BOOK, '$s = []', []],
    ['does not restore a deleted session', SHOP, BOOK, 'session_destroy()', []],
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

describe('in Laravel', () => {
  const ADA = `$session->put('user', 'Ada')`;
  const push = (item: string) => `$session->push('cart', '${item}')`;

  describe.each(['plain', 'json', 'encrypted'] as const)('with a %s session', (store) => {
    itEnds(laravel(store), [
      ['the last write wins', ADA, push('book'), push('pen'), { user: 'Ada', cart: ['book'] }],
      ['invalidate() holds', ADA, push('book'), '$session->invalidate()', []],
    ]);
  });

  it('replaces a session that its encrypter cannot open', async () => {
    const { id } = await inKask(laravel()).run(ADA);
    const pages = inKask(laravel('encrypted'));
    await pages.run(push('pen'), id);
    expect((await pages.run('', id)).data).toEqual({ cart: ['pen'] });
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
