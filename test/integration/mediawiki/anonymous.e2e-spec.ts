import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { KaskProcess } from '../../harness/service/kask.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
import { SessionProxy } from '../../harness/http/session-proxy.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const HOUR = 3_600;
const DAY = 86_400;
/** Before 1.45, MediaWiki has one store for all sessions. */
const ONE_STORE = `if ( version_compare( MW_VERSION, '1.45', '<' ) ) $wgSessionCacheType = $wgAnonSessionCacheType;`;

function firstBlock(page: string, language: string): string {
  const blocks = fencesOf(readFileSync(path.join(REPOSITORY, page), 'utf8'));
  return blocks.find(({ info }) => info === language)?.text ?? '';
}

const RECIPE = firstBlock('clients/mediawiki/README.md', 'php');

let wiki: MediaWiki;
let kask: KaskProcess;
let proxy: SessionProxy;

beforeAll(async () => {
  const { namespaces } = parse(firstBlock('docs/run/namespaces.md', 'yaml')) as {
    namespaces: { anonymous: object };
  };
  wiki = await MediaWiki.install();
  kask = await KaskProcess.start({ storage: 'embedded', namespaces: { anonymous: namespaces.anonymous } });
  proxy = await SessionProxy.start(kask.origin);
}, 300_000);
afterAll(async () => {
  await wiki?.remove();
  await proxy?.stop();
  await kask?.stop();
});

const urlOf = (visitor: WikiUser): string => `${kask.origin}/anonymous/v1/${visitor.sessionKey()}`;

async function expectAnHourLeft(visitor: WikiUser): Promise<void> {
  const ttlSeconds = Number((await fetch(urlOf(visitor))).headers.get('kask-ttl'));
  expect(ttlSeconds).toBeLessThanOrEqual(HOUR);
  expect(ttlSeconds).toBeGreaterThan(HOUR - 300);
}

/** Opens a page, and returns the statuses of the writes that it causes. */
async function writesOf(visitor: WikiUser, title: string): Promise<number[]> {
  const before = proxy.requests.length;
  expect((await visitor.read(title)).status).toBe(200);
  const writes = proxy.requests.slice(before).filter(({ method }) => method !== 'GET');
  return [...new Set(writes.map(({ status }) => status))];
}

describe.each([
  { limit: 'the documented settings', recipe: RECIPE, warnings: 0 },
  { limit: 'max_ttl alone', recipe: RECIPE.replace(/.*kask-ttl.*/, ''), warnings: 1 },
])('an anonymous session with $limit', ({ recipe, warnings }) => {
  let visitor: WikiUser;

  const serve = (expirySeconds: number): Promise<void> =>
    wiki.serve(`$wgObjectCacheSessionExpiry = ${expirySeconds};
      ${kaskExtension({ url: kask.url('') })}
      ${recipe.replace('https://sessions.example:8080', proxy.origin)}
      ${ONE_STORE}`);

  /** A session's age is the configured lifetime minus the time until the expiry in its value. */
  async function setAge(seconds: number): Promise<void> {
    await serve(DAY + seconds);
    await fetch(urlOf(visitor), { method: 'PATCH', headers: { 'kask-ttl': `${HOUR - seconds}` } });
  }

  it('expires after an hour, although other sessions last a day', async () => {
    await serve(DAY);
    visitor = new WikiUser(wiki);
    expect(await writesOf(visitor, 'Special:UserLogin')).toEqual([201]);
    await expectAnHourLeft(visitor);
  });

  it('is not written by a page view in its first half hour', async () => {
    await setAge(HOUR / 4);
    expect(await writesOf(visitor, 'Special:BlankPage')).toEqual([]);
  });

  it('is renewed once in its second half hour', async () => {
    await setAge((HOUR * 3) / 4);
    expect(await writesOf(visitor, 'Special:BlankPage')).toEqual([201]);
    await expectAnHourLeft(visitor);
    expect(await writesOf(visitor, 'Special:BlankPage')).toEqual([]);
    const warning: unknown = expect.stringContaining('Kask has shortened a lifetime');
    expect([...wiki.sessionErrors(), ...wiki.errors()]).toEqual(Array(warnings).fill(warning));
  });
});
