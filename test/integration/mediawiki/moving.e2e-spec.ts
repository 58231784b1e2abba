import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { WebHost } from '../../harness/clients/web-host.js';
import { SiteIssuer } from '../../harness/guides/site-issuer.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { requestCounts } from '../../harness/monitoring/metrics.js';
import { RedisServer } from '../../harness/mediawiki/redis-server.js';
import { REPOSITORY } from '../../harness/repository.js';
import { openBackend, type SessionBackend } from '../../harness/storage/session-backend.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { freePort } from '../../harness/system/free-ports.js';
import { Application } from '../../harness/service/application.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const PAGE = readFileSync(path.join(REPOSITORY, 'docs/use/mediawiki.md'), 'utf8');
const BLOCKS = fencesOf(PAGE);
const HOUR = 3_600;
const DAY = 86_400;

const host = new WebHost();
let wiki: MediaWiki;

beforeAll(async () => {
  wiki = await MediaWiki.install(host);
}, 300_000);
afterAll(async () => {
  await wiki?.remove();
  await host.remove();
});

/** Returns the block of code below a heading in docs/use/mediawiki.md. */
function documented(heading: string, language = 'php'): string {
  const found = BLOCKS.find((block) => block.heading === heading && block.info === language);
  if (!found) throw new Error(`docs/use/mediawiki.md has no ${language} under ${heading}`);
  return found.text;
}

/** Replaces paths and addresses of the document. */
function placed(text: string, replacements: Record<string, string>): string {
  const all = {
    "wfLoadExtension( 'Kask' )": `wfLoadExtension( 'Kask', '${REPOSITORY}/clients/mediawiki/extension.json' )`,
    ...replacements,
  };
  return Object.entries(all).reduce((made, [from, to]) => made.replaceAll(from, to), text);
}

async function logIn(): Promise<WikiUser> {
  const user = new WikiUser(wiki);
  const page = await user.logIn(wiki.admin.name, wiki.admin.password);
  expect(page).toMatchObject({ status: 200, userName: wiki.admin.name });
  return user;
}

const nameOf = async (user: WikiUser): Promise<string | undefined> => (await user.read('Main Page')).userName;

describe.each(['redis', 'database'] as const)('moving from the %s', (from) => {
  let redis: RedisServer;
  let backend: SessionBackend;
  let kask: KaskProcess;
  /** A user who is logged in from the beginning, and one who logs in at each step. */
  let staying: WikiUser[];
  /** A user who opens no page before step 2. */
  let idle: WikiUser;
  /** A browser with the cookies of the user who logged out last. */
  let loggedOut: WikiUser | undefined;

  const start = (port: number): Promise<KaskProcess> =>
    KaskProcess.start({ ...backend.settings, listen_port: port });

  const before = (): string =>
    from === 'redis' ? documented('Move from Redis or the database') : '$wgSessionCacheType = CACHE_DB;';

  /** Serves the wiki with the settings of a step. With a longer expiry it renews the sessions in use. */
  async function step(number: 0 | 1 | 2 | 3, expirySeconds: number): Promise<void> {
    const heading = [undefined, '1. Write to both stores', '2. Read from Kask first', undefined][number];
    const blocks = [before()];
    if (number > 0) blocks.push(documented('With the extension'));
    if (heading) {
      const block = documented(heading);
      blocks.push(from === 'redis' ? block : block.replaceAll("['redis']", '[CACHE_DB]'));
    }
    const expiry = `$wgObjectCacheSessionExpiry = ${expirySeconds};`;
    const places = {
      'https://sessions.example:8080': kask.origin,
      '127.0.0.1:6379': `127.0.0.1:${redis.port}`,
    };
    await wiki.serve(placed([expiry, ...blocks].join('\n'), places));
  }

  /** Checks that all users are logged in or logged out as before. */
  async function expectAsBefore(): Promise<void> {
    for (const user of staying) expect(await nameOf(user)).toBe(wiki.admin.name);
    // MediaWiki deletes the cookies of absent sessions, so each check uses a copy.
    if (loggedOut) expect(await nameOf(loggedOut.twin())).toBeUndefined();
  }

  /** Logs one user out and another in, and edits a page. */
  async function useWiki(title: string): Promise<void> {
    const leaving = staying[1];
    if (leaving) {
      loggedOut = leaving.twin();
      expect((await leaving.logOut()).userName).toBeUndefined();
    }
    staying[1] = await logIn();
    const page = await (staying[0] as WikiUser).edit(`${title} of ${from}`, title);
    expect(page).toMatchObject({ status: 200, userName: wiki.admin.name });
    await expectAsBefore();
    expect([...wiki.errors(), ...wiki.sessionErrors().filter((line) => /fail/i.test(line))]).toEqual([]);
  }

  /** Returns the kinds of requests that Kask receives during an action, such as `GET 200`. */
  async function requestsOf(action: () => Promise<unknown>): Promise<string[]> {
    const before = await requestCounts(kask);
    await action();
    const after = await requestCounts(kask);
    return Object.keys(after).filter((request) => after[request] !== before[request]);
  }

  async function ttlOf(user: WikiUser): Promise<number> {
    const { headers } = await fetch(kask.url(user.sessionKey()), { method: 'HEAD' });
    return Number(headers.get('kask-ttl'));
  }

  beforeAll(async () => {
    redis = await RedisServer.start();
    backend = await openBackend('embedded');
    kask = await start(await freePort());
    await step(0, HOUR);
    staying = [await logIn()];
    idle = await logIn();
    await useWiki('Before');
  });
  afterAll(async () => {
    await wiki.stop();
    await kask?.stop();
    await redis?.stop();
    await backend?.close();
  });

  it('1: writes to both stores and reads from the old one', async () => {
    await step(1, HOUR);
    expect(await requestsOf(() => nameOf(staying[0] as WikiUser))).toEqual([]);
    await useWiki('Writing to both');
    expect(await ttlOf(staying[1] as WikiUser)).toBeGreaterThan(HOUR - 600);
  });

  it('2: reads from Kask, and missing sessions from the old store', async () => {
    await step(2, HOUR);
    expect(await requestsOf(() => nameOf(staying[1] as WikiUser))).toEqual(['GET 200']);
    expect(await requestsOf(() => nameOf(idle))).toEqual(['GET 404']);
    await useWiki('Reading from Kask');
  });

  // These two do not depend on the kind of the old store.
  if (from === 'redis') {
    it('2: closes the key in Kask at a logout', async () => {
      const user = await logIn();
      const url = kask.url(user.sessionKey());
      await user.logOut();
      await fetch(url, { method: 'PUT', body: 'a late write' });
      expect((await fetch(url)).status).toBe(404);
    });

    it('2: keeps all users logged in during an outage of Kask', async () => {
      await kask.kill();
      expect(await nameOf(staying[0] as WikiUser)).toBe(wiki.admin.name);
      kask = await start(Number(new URL(kask.origin).port));
      await expectAsBefore();
    });

    it('2: reports a logout during an outage of Kask, and the next one ends the session there', async () => {
      const user = await logIn();
      const copy = user.twin();
      await kask.kill();
      expect((await user.logOut()).text).toContain('you may still be logged in');
      expect(await nameOf(copy.twin())).toBeUndefined();
      kask = await start(Number(new URL(kask.origin).port));
      expect(await nameOf(copy)).toBe(wiki.admin.name);
      await user.logOut();
      expect(await nameOf(copy)).toBeUndefined();
    });
  }

  it('3: uses only Kask after all sessions were renewed', async () => {
    await step(2, 10 * HOUR);
    await expectAsBefore();
    expect(await nameOf(idle)).toBe(wiki.admin.name);
    await step(3, 10 * HOUR);
    expect(await nameOf(idle)).toBe(wiki.admin.name);
    expect(await requestsOf(() => useWiki('Kask alone'))).toContain('GET 200');
  });

  it('goes back to the old store', async () => {
    await emptyOldStore();
    await step(2, 100 * HOUR);
    await expectAsBefore();
    await step(1, 100 * HOUR);
    await useWiki('Back, and reading from the old store');
    await step(0, 100 * HOUR);
    expect(await requestsOf(() => useWiki('As before'))).toEqual([]);
  });

  async function emptyOldStore(): Promise<void> {
    const statement = /`(DELETE FROM .*?)`/.exec(PAGE)?.[1] ?? '';
    if (from === 'database') return wiki.runOnCache(statement.replace('CACHE_TABLE', 'objectcache'));
    expect(redis.keys()).not.toEqual([]);
    const port = { '-p 6379': `-p ${redis.port}` };
    const script = placed(documented('3. Use Kask alone', 'sh'), port);
    execFileSync('bash', ['-euo', 'pipefail', '-c', `old_redis=127.0.0.1\n${script}`]);
    expect(redis.keys()).toEqual([]);
  }
});

it.each([
  { settings: 'With the extension', tls: 'Mutual TLS', clientAuth: 'required' },
  { settings: 'Without the extension', tls: undefined, clientAuth: 'none' },
])('$settings the documented settings work', async ({ settings, tls, clientAuth }) => {
  const issuer = new SiteIssuer();
  const { ca, certificate: cert, key } = issuer.issue(temporaryDirectory(), 'server', ['127.0.0.1']);
  const files = host.newDirectory();
  issuer.issue(files, 'client', ['wiki']);
  host.handOver(files);
  const server = { cert, key, client_ca: ca, client_auth: clientAuth };
  const kask = await Application.start({ storage: 'embedded', tls: server, authentication: 'none' });
  const trust = `$wgObjectCaches['sessions']['caBundlePath'] = '${files}/ca.crt';`;
  const blocks = [documented(settings), tls ? documented(tls) : trust].join('\n');
  await wiki.serve(
    placed(blocks, { 'https://sessions.example:8080': kask.origin, '/etc/mediawiki/kask': files }),
  );
  await logIn();
  const printed = await wiki.runCommands(documented('Check the connection', 'sh'));
  expect(printed.match(/works|true|false/g)).toEqual(['true', 'works', 'true']);
  await kask.stop();
});

it.each(['With the extension', 'Without the extension'])(
  '%s the documented settings keep a session of CentralAuth for a day',
  async (heading) => {
    const kask = await Application.start({ storage: 'embedded' });
    const key = 'global:session:centralauth:1f';
    const settings = placed(documented(heading), { 'https://sessions.example:8080': kask.origin });
    await wiki.callClient(settings, [['set', key, 1, DAY]]);
    const { headers } = await fetch(kask.url(key), { method: 'HEAD' });
    await kask.stop();
    expect(Number(headers.get('kask-ttl'))).toBeGreaterThan(DAY - HOUR);
  },
);

describe.each(['With the extension', 'Without the extension'])('%s the documented settings', (heading) => {
  it.each([
    ['the default store', '', '-1'],
    ['the previous session store', "$wgSessionCacheType = 'redis';", 'redis'],
    ['a store of their own', "$wgMWOAuthSessionCacheType = 'tokens';", 'tokens'],
  ])("leave OAuth's tokens in %s", async (_, before, store) => {
    await wiki.serve(placed(`${before}\n${documented(heading)}`, {}));
    // OAuth chooses its store with this expression.
    const choice = 'echo $wgMWOAuthSessionCacheType ?? $wgSessionCacheType;';
    expect((await wiki.runCommands(`php maintenance/run.php eval <<< '${choice}'`)).trim()).toBe(store);
  });
});

it('lists an extension only if it follows $wgSessionCacheType, also behind a symbolic link', async () => {
  const search = /`(grep .*SessionCacheType.*?)`/.exec(PAGE)![1]!;
  const extension = temporaryDirectory();
  await wiki.runCommands(`ln -s '${extension}' extensions/Tokens`);
  const listed = (setting: string): Promise<string> => {
    writeFileSync(path.join(extension, 'Store.php'), `<?php $config->get( MainConfigNames::${setting} );`);
    // grep exits with 1 if it finds nothing.
    return wiki.runCommands(`${search} || test $? = 1`);
  };
  expect(await listed('MainCacheType')).toBe('');
  expect(await listed('SessionCacheType')).toBe('extensions/Tokens/Store.php\n');
});
