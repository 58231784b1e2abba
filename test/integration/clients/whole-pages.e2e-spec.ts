import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { KaskClient } from '../../../clients/typescript/src/kask-client.js';
import {
  type Page,
  PAGES,
  type Site,
  type SiteSettings,
  startExpress,
  startPhpFpm,
  startWiki,
  type User,
} from '../../harness/clients/sites.js';
import { WebHost } from '../../harness/clients/web-host.js';
import { SiteIssuer } from '../../harness/guides/site-issuer.js';
import { MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { freePorts } from '../../harness/system/free-ports.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// Shows what guarantees.md says in "Our clients". They reach Kask by a host name, through HAProxy, with
// Kask's own mutual TLS.

jest.setTimeout(180_000);

const NAME = 'sessions.example';
const DAY_MINUTES = 1_440;
const SITES = ['MediaWiki', 'PHP-FPM', 'Express'] as const;
type SiteName = (typeof SITES)[number];

interface Trouble {
  /** Begins the trouble, and returns a function that ends it or waits for its end. */
  begin: () => Promise<() => unknown> | (() => unknown);
  /** Whether it begins after the page has read its session, instead of before the page. */
  isInPage?: boolean;
  /** Whether a page asks the user to try again. All other pages succeed. */
  fails?: (site: SiteName, page: Page) => boolean;
}

const TROUBLES: Record<string, Trouble> = {
  'a pause of 2 s before the page': { begin: pause },
  'a pause of 2 s after its read': { begin: pause, isInPage: true },
  'a restart before the page': { begin: restart },
  'a restart after its read': { begin: restart, isInPage: true },
  // Only Node.js has a connection of an earlier page.
  'failing DNS before the page': { begin: failDns, fails: (site) => site !== 'Express' },
  'failing DNS after its read': {
    begin: failDns,
    isInPage: true,
    // MediaWiki's first page has nothing to read, and so no connection yet.
    fails: (site, page) => site === 'MediaWiki' && page === 'first page',
  },
};

/** The state before the first page, and after each page. */
const STATES = [
  { stored: 'nothing', isLoggedIn: false },
  { stored: 'a visitor', isLoggedIn: false },
  { stored: 'Ada', isLoggedIn: true },
  { stored: 'Ada with a cart', isLoggedIn: true },
  { stored: 'nothing', isLoggedIn: false },
];

const host = new WebHost();
const directory = temporaryDirectory();
const reaper = new ProcessReaper(directory);
const issuer = new SiteIssuer();
const server = issuer.issue(path.join(directory, 'server'), 'server', [NAME, '127.0.0.1']);
/** Holds the pages that have read their session, or is undefined while they pass. */
let held: ServerResponse[] | undefined;
const gate = createServer((_, response) => (held ? held.push(response) : response.end()));
/** The two servers of the balancer. Kask listens on the first, and the other one refuses connections. */
let ports: number[];
let kask: KaskProcess;
let wiki: MediaWiki;
let settings: SiteSettings;
let inspector: KaskClient;
/** The connections that the balancer has accepted. */
let connections = 0;

async function startKask(changes = {}): Promise<void> {
  kask = await KaskProcess.start({
    storage: 'embedded',
    embedded: { path: path.join(directory, 'data') },
    listen_port: ports[0],
    max_ttl: 864_000,
    // The chart's limit with TLS.
    limits: { connections: 500 },
    tls: { cert: server.certificate, key: server.key, client_ca: server.ca, client_auth: 'required' },
    authorization: { clients: { app: { may: ['read', 'write', 'delete'] } } },
    ...changes,
  });
}

/** HAProxy passes TLS on, and has no health checks, as if they had not noticed a restart yet. */
function startBalancer(port: number): void {
  const file = path.join(directory, 'haproxy.cfg');
  const servers = ports.map((each) => `server kask-${each} 127.0.0.1:${each}`);
  const timeouts = ['connect', 'client', 'server'].map((name) => `timeout ${name} 1m`);
  const lines = ['listen kask', `bind 127.0.0.1:${port}`, 'option redispatch 1', ...timeouts, ...servers];
  const log = ['log stdout format raw local0', 'option logasap'];
  writeFileSync(file, `${['global', 'maxconn 4000', ...lines, ...log].join('\n')}\n`);
  const balancer = spawn('/usr/sbin/haproxy', ['-f', file], { stdio: ['ignore', 'pipe', 'inherit'] });
  createInterface(balancer.stdout).on('line', () => connections++);
  reaper.watch([balancer.pid as number]);
}

function pause(): () => Promise<void> {
  kask.signal('SIGSTOP');
  const resumed = sleep(2_000).then(() => kask.signal('SIGCONT'));
  return () => resumed;
}

async function restart(): Promise<() => void> {
  await kask.stop();
  ports.reverse();
  await startKask();
  return () => {};
}

function failDns(): () => void {
  host.resolveOnly();
  return () => host.resolveOnly(NAME);
}

/** Returns a user who has seen the pages before `page`, and a function that requests this page. */
async function userBefore(site: Site, page: Page): Promise<{ user: User; request: () => Promise<string> }> {
  const user = site.newUser();
  for (const earlier of PAGES.slice(0, PAGES.indexOf(page)))
    expect(await (await user.prepare(earlier))()).toBe('done');
  return { user, request: await user.prepare(page) };
}

/** Returns what Kask has stored under a key, and what the user's next page shows. */
async function stateOf(user: User, key?: string): Promise<(typeof STATES)[number]> {
  const session = key === undefined ? undefined : await inspector.get(key);
  const text = Buffer.from(session?.value ?? []).toString();
  const stored = `${text.includes('"Ada"') ? 'Ada' : 'a visitor'}${/\bcart\b/.test(text) ? ' with a cart' : ''}`;
  return { stored: session ? stored : 'nothing', isLoggedIn: await user.isLoggedIn() };
}

/** Holds pages after their read until `count` have arrived and `meanwhile` has run. */
async function holdPages(count: number, meanwhile?: () => unknown): Promise<void> {
  const pages: ServerResponse[] = (held = []);
  await eventually(() => expect(pages.length).toBe(count), 60_000);
  await meanwhile?.();
  held = undefined;
  for (const page of pages) page.end();
}

/** Requests a page of each site during one trouble. Returns what each user was told, and the state. */
async function outcomesOf(sites: Site[], page: Page, { begin, isInPage }: Trouble) {
  const visits = [];
  // In turn, so that Node.js, which is last, does not close its connection as idle.
  for (const site of sites) visits.push(await userBefore(site, page));
  const keys = visits.map(({ user }) => user.sessionKey());
  let end = isInPage ? undefined : await begin();
  const responses = Promise.all(visits.map(({ request }) => request()));
  if (isInPage) await holdPages(sites.length, async () => (end = await begin()));
  const told = await responses.finally(() => end?.());
  return Promise.all(
    visits.map(async ({ user }, i) => ({
      told: told[i],
      ...(await stateOf(user, page === 'logout' ? keys[i] : user.sessionKey())),
    })),
  );
}

const succeeded = (page: Page) => ({ told: 'done', ...STATES[PAGES.indexOf(page) + 1] });
const changedNothing = (page: Page) => ({ told: 'try again', ...STATES[PAGES.indexOf(page)] });

/** Runs the three sites for the tests of a block. The list gets them in the order of `SITES`. */
function useSites(changes: Partial<SiteSettings> = {}): Site[] {
  const sites: Site[] = [];
  beforeAll(async () => {
    const all = { ...settings, ...changes };
    sites.push(await startWiki(wiki, all), await startPhpFpm(host, all), await startExpress(host, all));
  });
  afterAll(() => Promise.all(sites.map((site) => site.stop())));
  return sites;
}

beforeAll(async () => {
  const [port = 0, ...others] = await freePorts(3);
  ports = others;
  startBalancer(port);
  const files = host.newDirectory();
  const { ca, certificate: cert, key } = issuer.issue(files, 'client', ['app']);
  host.handOver(files);
  host.resolveOnly(NAME);
  [wiki] = await Promise.all([MediaWiki.install(host), startKask(), once(gate.listen(0), 'listening')]);
  const kaskUrl = `https://${NAME}:${port}${kask.path('')}`;
  const gatePort = (gate.address() as AddressInfo).port;
  settings = { kaskUrl, client: { ca, cert, key }, lifetimeMinutes: 60, gatePort };
  const tls = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
  inspector = new KaskClient({ url: kaskUrl.replace(NAME, '127.0.0.1'), tls, timeoutMs: 30_000 });
}, 300_000);
afterAll(async () => {
  inspector?.close();
  gate.close();
  await wiki?.remove();
  await kask?.stop();
  await Promise.all([host.remove(), reaper.finish()]);
});

describe('in a trouble', () => {
  const sites = useSites();

  describe.each(Object.entries(TROUBLES))('with %s', (_, trouble) => {
    describe.each(PAGES)('the %s', (page) => {
      let outcomes: object[];
      beforeAll(async () => void (outcomes = await outcomesOf(sites, page, trouble)));

      for (const [i, site] of SITES.entries()) {
        if (trouble.fails?.(site, page))
          it(`in ${site} asks to try again, and changes nothing`, () =>
            expect(outcomes[i]).toEqual(changedNothing(page)));
        else it(`in ${site} succeeds`, () => expect(outcomes[i]).toEqual(succeeded(page)));
      }
    });
  });
});

describe('with a lifetime of 30 days and a max_ttl of ten', () => {
  const sites = useSites({ lifetimeMinutes: 30 * DAY_MINUTES });

  it.each(SITES)('each page in %s succeeds without a refused request', async (site) => {
    const user = sites[SITES.indexOf(site)]!.newUser();
    for (const page of PAGES) {
      const before = user.sessionKey();
      const told = await (await user.prepare(page))();
      const key = page === 'logout' ? before : user.sessionKey();
      expect({ told, ...(await stateOf(user, key)) }).toEqual(succeeded(page));
      const days = Math.round(((await inspector.get(key!))?.ttl ?? 0) / 86_400);
      expect(days).toBe(page === 'logout' ? 0 : 10);
    }
    expect(kask.logs().filter(({ status }) => status === 400)).toEqual([]);
  });
});

describe('with many pages at once, Express', () => {
  let site: Site;

  // The default timeouts of Kask and its client would fail pages on a busy machine.
  beforeAll(async () => {
    await kask.stop();
    await startKask({ request_timeout_ms: 60_000 });
  });
  beforeEach(async () => {
    site = await startExpress(host, { ...settings, client: { ...settings.client, timeoutMs: 60_000 } });
  });
  afterEach(() => site.stop());

  it('serves each page to 500 users with fewer connections, even if Kask pauses', async () => {
    const users = Array.from({ length: 500 }, () => site.newUser());
    for (const page of PAGES) {
      // Counted for each page, because idle connections may expire while the users are checked.
      const before = connections;
      const keys = users.map((user) => user.sessionKey());
      const responses = Promise.all(users.map(async (user) => (await user.prepare(page))()));
      // Without the pause, Kask can answer the first calls before the last ones begin.
      await holdPages(users.length, pause);
      const told = await responses;
      for (const [i, user] of users.entries()) {
        const state = await stateOf(user, page === 'logout' ? keys[i] : user.sessionKey());
        expect({ told: told[i], ...state }).toEqual(succeeded(page));
      }
      expect(connections - before).toBeLessThan(users.length);
    }
  });

  it('keeps its connection while DNS fails', async () => {
    const { user, request } = await userBefore(site, 'logout');
    const key = user.sessionKey();
    const end = failDns();
    // Some of these pages find the connection busy, and get 503.
    for (let round = 0; round < 5; round++)
      await Promise.all(Array.from({ length: 50 }, () => user.isLoggedIn()));
    const told = await request().finally(end);
    expect({ told, ...(await stateOf(user, key)) }).toEqual(succeeded('logout'));
  });
});
