import { readFileSync } from 'node:fs';
import type { Browser } from 'playwright-core';
import { startChromium, WatchedTab } from '../harness/browser.js';
import { KaskProcess } from '../harness/kask.js';
import { exchange } from '../harness/raw-http.js';

// Chromium is slow on a busy machine.
jest.setTimeout(120_000);

const EMBEDDED = { storage: 'embedded', docs_page: true, log_level: 'debug' };
const PATHS = ['/docs', '/docs/page.css', '/docs/page.js'];
const WIDE = { width: 1280, height: 900 };
const NARROW = { width: 360, height: 740 };
const ATTACK = '<img src=x onerror="alert(1)"><script>alert(2)</script>';

let browser: Browser;
let kask: KaskProcess;
let tab: WatchedTab;

beforeAll(async () => {
  browser = await startChromium();
  kask = await KaskProcess.start(EMBEDDED);
});
afterAll(async () => {
  await browser?.close();
  await kask?.stop();
});
beforeEach(async () => (tab = await open()));
afterEach(async () => {
  expect(tab.violations).toEqual([]);
  await tab.close();
});

function open(options = {}, service = kask): Promise<WatchedTab> {
  return WatchedTab.open(browser, `${service.origin}/docs`, { viewport: WIDE, ...options });
}

/** Presses a button and resolves with the outcome that the page shows. */
async function press(name: string, { page } = tab): Promise<string> {
  await page.getByRole('button', { name, exact: true }).click();
  return outcome(page);
}

async function outcome(page: WatchedTab['page']): Promise<string> {
  await page.waitForSelector('#outcome.good, #outcome.bad');
  return page.innerText('#outcome');
}

async function write(fields: Record<string, string>, { page } = tab): Promise<void> {
  for (const [label, text] of Object.entries(fields))
    await page.getByRole('textbox', { name: label, exact: true }).fill(text);
}

describe('the page', () => {
  it.each([
    ['wide', WIDE, 'light'],
    ['narrow', NARROW, 'dark'],
  ] as const)('is accessible and fits a %s screen', async (name, viewport, colorScheme) => {
    const shown = await open({ viewport, colorScheme, hasTouch: viewport === NARROW });
    const expectGood = async (screenshot: string): Promise<void> => {
      expect(await shown.axe()).toEqual([]);
      expect(await shown.page.evaluate('document.documentElement.scrollWidth')).toBe(viewport.width);
      await shown.screenshot(screenshot);
    };
    await write({ Key: 'wiki:MWSession:alice', Value: '{"user":"Alice"}\n'.repeat(60) }, shown);
    await press('Store', shown);
    expect(await press('Read', shown)).toMatch(/^200 · Read 1,020 bytes/);
    await expectGood(`docs-${name}`);

    await write({ Key: 'absent' }, shown);
    expect(await press('Read', shown)).toMatch(/^404 · Not found/);
    await shown.page.getByText('Conditions').click();
    await shown.page
      .locator('.operation summary')
      .filter({ hasText: /^\s*POST/ })
      .click();
    await expectGood(`docs-${name}-unfolded`);
    expect(shown.violations).toEqual([]);
    await shown.close();
  });

  it('stores, reads, renews and deletes a session by keyboard alone', async () => {
    const { keyboard } = tab.page;
    const pressButton = async (method: string): Promise<string> => {
      await tab.tabTo(`button[value=${method}]`);
      await keyboard.press('Space');
      return outcome(tab.page);
    };
    await tab.tabTo('a.skip');
    await keyboard.press('Enter');
    await tab.tabTo('#key');
    await keyboard.type('by hand: ä/ö');
    await tab.tabTo('#value');
    await keyboard.type('a session of Alice');
    await tab.tabTo('#ttl');
    await keyboard.type('7200');
    expect(await pressButton('PUT')).toMatch(/^201 · Stored/);
    expect(await (await fetch(kask.url('by hand: ä/ö'))).text()).toBe('a session of Alice');
    await tab.page.focus('#key');
    await keyboard.press('Enter');
    expect(await outcome(tab.page)).toMatch(/^200 · Read 18 bytes, expires in (2 h|1 h 59 min) · /);
    expect(await tab.page.innerText('#shown-value')).toBe('a session of Alice');
    await tab.page.focus('#ttl');
    await keyboard.press('Control+A');
    await keyboard.type('172800');
    expect(await pressButton('PATCH')).toMatch(/^204 · Renewed, expires in 2 d · /);
    expect(await pressButton('DELETE')).toMatch(/^204 · Deleted/);
    expect((await fetch(kask.url('by hand: ä/ö'))).status).toBe(404);
  });

  it('stores hexadecimal bytes, shows them, and offers them for download', async () => {
    await write({ Key: 'bytes', Value: '00 ff\nC3' });
    await tab.page.getByLabel('Hex').check();
    expect(await press('Store')).toMatch(/^201/);
    await press('Read');
    expect(await tab.page.innerText('#shown-value')).toBe('00000  00 ff c3');
    const download = tab.page.waitForEvent('download');
    await tab.page.getByRole('link', { name: 'Download' }).click();
    expect([...readFileSync(await (await download).path())]).toEqual([0x00, 0xff, 0xc3]);
    expect((await download).suggestedFilename()).toBe('session.bin');
    await write({ Value: '0g' });
    expect(await press('Store')).toContain('not in hexadecimal');
  });

  it('shows the first 64 KiB of a long value, as text or hexadecimal', async () => {
    const value = 'ä'.repeat(40_000);
    await fetch(kask.url('long'), { method: 'PUT', body: value });
    await write({ Key: 'long' });
    expect(await press('Read')).toContain('Read 80,000 bytes');
    expect(await tab.page.textContent('#shown-value')).toBe(`${value}\n… the download has the rest`);
    await tab.page.getByRole('button', { name: 'Show as hex' }).click();
    const [first, ...others] = (await tab.page.innerText('#shown-value')).split('\n');
    expect(first).toBe(`00000  ${'c3 a4 '.repeat(8).trim()}`);
    expect(others).toHaveLength(65_536 / 16);
  });

  it('sends no request for a missing key, or for . and .., which browsers cannot request', async () => {
    await tab.page.getByRole('button', { name: 'Delete' }).click();
    expect(await tab.page.evaluate(`document.activeElement.matches('#key:invalid')`)).toBe(true);
    for (const key of ['.', '..']) {
      await write({ Key: key });
      expect(await press('Delete')).toContain('Browsers cannot request');
    }
  });

  it('shows values as text, and keeps nothing of them after a reload', async () => {
    await write({ Key: ATTACK, Value: ATTACK });
    await press('Store');
    expect(await press('Read')).toMatch(/^200/);
    expect(await tab.page.innerText('#shown-value')).toBe(ATTACK);
    expect(tab.page.url()).toBe(`${kask.origin}/docs`);
    await tab.page.reload();
    const kept = `JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie, history.state])`;
    expect(await tab.page.evaluate(kept)).toBe('[{},{},"",null]');
    expect([await tab.page.inputValue('#key'), await tab.page.inputValue('#value')]).toEqual(['', '']);
    expect(await tab.page.content()).not.toContain('alert');
    expect(kask.stdout + kask.stderr).not.toContain('alert');
  });

  it('shows a problem as text', async () => {
    const problem = { type: 'about:blank', title: ATTACK, detail: ATTACK, [ATTACK]: ATTACK };
    const respond = async (status: number, body: string): Promise<string> => {
      const headers = { 'content-type': 'application/problem+json', 'retry-after': '7' };
      await tab.page.route('**/sessions/v1/*', (route) => route.fulfill({ status, headers, body }));
      return press('Read');
    };
    await write({ Key: 'any' });
    expect(await respond(503, JSON.stringify(problem))).toContain(ATTACK);
    expect(await tab.page.innerText('#problem h3')).toBe(ATTACK);
    expect(await tab.page.innerText('#problem p')).toBe(ATTACK);
    expect(await tab.page.innerText('#headers')).toMatch(/retry-after\s+7/);
    expect(await respond(502, 'not JSON')).toMatch(/^502/);
  });

  it('says that a stopped service does not answer', async () => {
    const stopped = await KaskProcess.start(EMBEDDED);
    const orphan = await open({}, stopped);
    await stopped.stop();
    await write({ Key: 'any' }, orphan);
    expect(await press('Read', orphan)).toContain('No answer');
    await orphan.close();
  });
});

describe('docs_page', () => {
  it('is off by default, and never on the management port', async () => {
    const management = { listen_address: '127.0.0.1', listen_port: 0 };
    const plain = await KaskProcess.start({ storage: 'embedded' });
    const managed = await KaskProcess.start({ ...EMBEDDED, management });
    for (const target of PATHS) {
      expect((await exchange(plain.origin, { target })).status).toBe(404);
      expect((await exchange(managed.origin, { target })).status).toBe(200);
      expect((await exchange(managed.management, { target })).status).toBe(404);
    }
    await plain.stop();
    await managed.stop();
  });

  it('serves GET and HEAD only, with a policy that allows nothing from other origins', async () => {
    for (const target of PATHS) {
      expect((await exchange(kask.origin, { method: 'HEAD', target })).status).toBe(200);
      const { status, headers } = await exchange(kask.origin, { method: 'POST', target, body: 'x' });
      expect([status, headers.allow]).toEqual([405, 'GET, HEAD']);
    }
    expect((await exchange(kask.origin, { target: '/docs' })).headers).toMatchObject({
      'content-security-policy':
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
      'referrer-policy': 'no-referrer',
    });
  });
});
