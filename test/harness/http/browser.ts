import { mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { REPOSITORY } from '../repository.js';

const SCREENSHOTS = path.join(REPOSITORY, '.cache/screenshots');
const AXE = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8');

/** Starts Debian's Chromium. Its sandbox does not work for root. */
export function startChromium(): Promise<Browser> {
  return chromium.launch({
    executablePath: '/usr/bin/chromium',
    args: ['--no-sandbox', '--disable-dev-shm-usage'],
  });
}

/** A tab that records violations by the page. */
export class WatchedTab {
  /** Requests to other origins, violations of the Content-Security-Policy, script errors and dialogs. */
  readonly violations: string[] = [];

  private constructor(
    readonly page: Page,
    private readonly origin: string,
  ) {}

  static async open(browser: Browser, url: string, options: BrowserContextOptions = {}): Promise<WatchedTab> {
    const context = await browser.newContext(options);
    const tab = new WatchedTab(await context.newPage(), new URL(url).origin);
    await tab.watch();
    await tab.page.goto(url);
    return tab;
  }

  private async watch(): Promise<void> {
    const { page, violations } = this;
    page.on('request', (request) => {
      const { protocol, origin } = new URL(request.url());
      if (origin !== this.origin && protocol !== 'blob:') violations.push(`requested ${request.url()}`);
    });
    page.on('pageerror', (error) => violations.push(`threw ${error.message}`));
    page.on('dialog', (dialog) => {
      violations.push(`opened a dialog: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on('console', (message) => {
      // Failed requests are logged to the console too.
      if (message.type() === 'error' && !message.text().startsWith('Failed to load resource'))
        violations.push(`logged ${message.text()}`);
    });
    await page.exposeFunction('noteViolation', (directive: string) =>
      violations.push(`violated ${directive}`),
    );
    await page.addInitScript(
      `addEventListener('securitypolicyviolation', (event) => noteViolation(event.effectiveDirective))`,
    );
  }

  /** Accessibility violations that axe-core finds (WCAG 2.2, levels A and AA, and best practices). */
  async axe(): Promise<string[]> {
    await this.page.evaluate(AXE);
    return this.page.evaluate(`
      axe.run().then(({ violations }) =>
        violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => id + ': ' + html)))
    `);
  }

  async screenshot(name: string, { fullPage = true } = {}): Promise<void> {
    mkdirSync(SCREENSHOTS, { recursive: true });
    await this.page.screenshot({ path: path.join(SCREENSHOTS, `${name}.png`), fullPage });
  }

  close(): Promise<void> {
    return this.page.context().close();
  }
}
