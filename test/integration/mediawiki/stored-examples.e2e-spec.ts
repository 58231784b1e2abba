import { readFileSync } from 'node:fs';
import path from 'node:path';
import { CookieJar } from '../../harness/http/cookie-jar.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';

// Logins to MediaWiki 1.43 wrote the examples. If a test here fails, an upgrade would log users out: correct
// the code, and never the example.

jest.setTimeout(300_000);

interface Example {
  name: string;
  serialization: 'PHP' | 'JSON';
  hmacKey: string;
  userToken: string;
  cookies: string;
  key: string;
  stored: string;
  /** An earlier session, which the logout has to end too. */
  replacedKey?: string;
}

const FILE = path.join(REPOSITORY, 'test/stored-examples/mediawiki.json');
const EXAMPLES = JSON.parse(readFileSync(FILE, 'utf8')) as Example[];

let wiki: MediaWiki;
let kask: KaskProcess;

beforeAll(async () => {
  [wiki, kask] = await Promise.all([MediaWiki.install(), KaskProcess.start({ storage: 'embedded' })]);
});
afterAll(async () => {
  await wiki?.remove();
  await kask?.stop();
});

const store = (key: string, value: string) => kask.http.put(kask.path(key)).send(value).expect(201);

describe.each(EXAMPLES)('a session of $name', (example) => {
  const { serialization, hmacKey, userToken, cookies, key, stored, replacedKey } = example;
  // Without a type, the example also guards the default.
  const type = serialization === 'JSON' ? `'serialization_type' => 'JSON'` : '';
  const settings = () => `${kaskExtension({ url: kask.url('') })}
    $wgObjectCaches['sessions'] = [ 'hmac_key' => '${hmacKey}', ${type} ] + $wgObjectCaches['sessions'];`;

  it('is written again with the same bytes', async () => {
    await store(key, stored);
    const [read] = await wiki.callClient(settings(), [['get', key]]);
    await kask.http.delete(kask.path(key)).expect(204);
    await wiki.callClient(settings(), [['set', key, read?.result, 3_600]]);
    expect(await (await fetch(kask.url(key))).text()).toBe(stored);
  });

  it('keeps its user logged in until the logout', async () => {
    const keys = replacedKey ? [key, replacedKey] : [key];
    for (const each of keys) await store(each, stored);
    // Without a version, a session has the token as it is in the database.
    await wiki.serve(`${settings()} $wgAuthenticationTokenVersion = null;`);
    await wiki.runCommands(
      `php maintenance/run.php sql --query "UPDATE user SET user_token = '${userToken}'"`,
    );
    const pairs = cookies.split('; ').map((cookie) => cookie.split('=') as [string, string]);
    const user = new WikiUser(wiki, new CookieJar(new Map(pairs)));
    expect((await user.read('Special:BlankPage')).userName).toBe('Ada');
    await user.logOut();
    for (const each of keys) await kask.http.get(kask.path(each)).expect(404);
  });
});
