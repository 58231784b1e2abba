import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { CookieJar } from '../http/cookie-jar.js';
import { kaskExtension, type MediaWiki } from '../mediawiki/mediawiki.js';
import { type WikiPage, WikiUser } from '../mediawiki/wiki-user.js';
import { REPOSITORY } from '../repository.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { nodeSessionKey } from './node-session-key.js';
import { PhpFpm } from './php-fpm.js';
import type { Action } from './php-website.js';
import { phpSessionKey } from './php.js';
import { WEB_USER, type WebHost } from './web-host.js';

// A website for each client, all with the same pages. They run as the web server's user.

export interface SiteSettings {
  kaskUrl: string;
  /** The paths of the TLS files, and the timeout of a call in the PHP client and the Node.js client. */
  client: { ca: string; cert: string; key: string; timeoutMs?: number };
  lifetimeMinutes: number;
  /** Each page waits for a response from this port, after it has read its session. */
  gatePort: number;
}

/** In the order of a user's visit. The first one begins with a write, and the others with a read. */
export const PAGES = ['first page', 'login', 'change', 'logout'] as const;
export type Page = (typeof PAGES)[number];

export interface User {
  /**
   * Opens the form of a page if it has one, and returns a function that requests the page itself. That
   * function resolves with what the user is told: `done`, `try again` for 503, or any other response.
   */
  prepare(page: Page): Promise<() => Promise<string>>;
  /** Opens another page, and returns whether that shows the user's name. */
  isLoggedIn(): Promise<boolean>;
  /** Returns the key of the session in the cookie, or undefined without a cookie. */
  sessionKey(): string | undefined;
}

export interface Site {
  newUser(): User;
  stop(): Promise<void>;
}

const ACTIONS: Record<Page, Action[]> = {
  'first page': ['flash'],
  login: ['new-id', 'log-in'],
  change: ['buy'],
  logout: ['destroy'],
};

export async function startWiki(wiki: MediaWiki, settings: SiteSettings): Promise<Site> {
  const { kaskUrl, client, lifetimeMinutes, gatePort } = settings;
  await wiki.serve(`${kaskExtension({ url: kaskUrl })}
    $wgObjectCaches['sessions'] +=
      [ 'caBundlePath' => '${client.ca}', 'clientCertPath' => '${client.cert}', 'clientKeyPath' => '${client.key}' ];
    $wgObjectCacheSessionExpiry = ${60 * lifetimeMinutes};
    // A redirect would make the login two pages.
    $wgHooks['PostLoginRedirect'][] = static function ( &$title, &$query, &$type ) { $type = 'success'; };
    $wgExtensionFunctions[] = static function () {
      file_get_contents( 'http://127.0.0.1:${gatePort}/' );
      if ( isset( $_GET['buy'] ) ) RequestContext::getMain()->getRequest()->getSession()->set( 'cart', 1 );
    };`);
  return { newUser: () => wikiUser(wiki), stop: () => wiki.stop() };
}

export async function startPhpFpm(host: WebHost, settings: SiteSettings): Promise<Site> {
  host.copy(path.join(REPOSITORY, 'clients/php'));
  const script = host.copy(path.join(import.meta.dirname, 'php-website.php'));
  const fpm = await PhpFpm.startUnder(host.resolver, [`user = ${WEB_USER}`]);
  const newUser = (): User => {
    let cookie: string | undefined;
    return shopUser(
      async (actions) => {
        const page = await fpm.request(script, { cookie, form: JSON.stringify({ ...settings, actions }) });
        cookie = page.cookie ?? cookie;
        return page;
      },
      () => cookie && phpSessionKey('shop:', cookie.split('=')[1]),
    );
  };
  return { newUser, stop: () => fpm.stop() };
}

export async function startExpress(host: WebHost, settings: SiteSettings): Promise<Site> {
  const script = path.join(import.meta.dirname, 'express-website.ts');
  const [program, ...args] = [...host.resolver, process.execPath, '--import', 'tsx', '--no-warnings', script];
  const server = spawn(program, [...args, JSON.stringify(settings)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const reaper = new ProcessReaper(temporaryDirectory());
  reaper.watch([server.pid as number]);
  const origin = String(await once(server.stdout, 'data')).trim();
  const newUser = (): User => {
    const jar = new CookieJar();
    return shopUser(
      async (actions) => {
        const body = JSON.stringify({ actions });
        const response = await fetch(origin, { method: 'POST', body, headers: { cookie: jar.header() } });
        jar.keep(response);
        return { status: response.status, body: await response.text() };
      },
      // The cookie is `s:ID.SIGNATURE`.
      () => jar.get('connect.sid')?.replace(/^s%3A([^.]+).*/, (_, id: string) => nodeSessionKey(id)),
    );
  };
  return { newUser, stop: () => reaper.finish() };
}

function shopUser(
  open: (actions: Action[]) => Promise<{ status: number; body: string }>,
  sessionKey: User['sessionKey'],
): User {
  const request = async (page: Page): Promise<string> => {
    const { status, body } = await open(['pause', ...ACTIONS[page]]);
    return toldBy(status, body);
  };
  return {
    prepare: (page) => Promise.resolve(() => request(page)),
    isLoggedIn: async () => (await open([])).body.includes('user=Ada'),
    sessionKey,
  };
}

function wikiUser(wiki: MediaWiki): User {
  const jar = new CookieJar();
  const user = new WikiUser(wiki, jar);
  const { name, password } = wiki.admin;
  const pages: Record<Page, { form?: string; send: (form: WikiPage) => Promise<WikiPage>; shows: string }> = {
    'first page': { send: () => user.read('Special:UserLogin'), shows: 'Keep me logged in' },
    login: {
      form: 'Special:UserLogin',
      send: (form) => user.submit(form, 'wpLoginToken', { wpName: name, wpPassword: password }),
      shows: 'Log out',
    },
    change: { send: () => user.read('Special:BlankPage', { buy: '1' }), shows: 'Log out' },
    logout: {
      form: 'Special:UserLogout',
      send: (form) => user.submit(form, 'wpEditToken', {}),
      shows: 'You are now logged out',
    },
  };
  return {
    async prepare(page) {
      const { form, send, shows } = pages[page];
      const opened = await user.read(form ?? 'Special:BlankPage');
      return async () => {
        const { status, text } = await send(opened);
        // The server finishes a request, with its deferred writes, before it takes the next one.
        await (await fetch(`${wiki.url}/COPYING`)).text();
        return status === 200 && !text.includes(shows) ? text : toldBy(status, text);
      };
    },
    isLoggedIn: async () => (await user.read('Special:BlankPage')).userName === name,
    sessionKey: () => jar.get(`${wiki.id}_session`) && user.sessionKey(),
  };
}

function toldBy(status: number, body: string): string {
  return { 200: 'done', 503: 'try again' }[status] ?? `${status}: ${body}`;
}
