import { spawnSync } from 'node:child_process';
import { cpSync, readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { runPhp } from '../../harness/clients/php.js';
import { type MediaWikiRelease, mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const PAGE = path.join(REPOSITORY, 'test/harness/clients/php-connection-page.php');
const SHARED_CLASSES = readdirSync(path.join(REPOSITORY, 'clients/mediawiki/src/Generated')).map((file) =>
  path.basename(file, '.php'),
);

let release: MediaWikiRelease;
let kask: KaskProcess;

beforeAll(async () => {
  [release, kask] = await Promise.all([mediaWikiRelease(), KaskProcess.start({ storage: 'embedded' })]);
}, 300_000);
afterAll(() => kask?.stop());

describe.each([
  {
    client: 'PHP client',
    folder: 'clients/php',
    other: { create: 'extensionClient', namespace: 'MediaWiki\\Extension\\Kask\\Generated' },
  },
  {
    client: 'MediaWiki extension',
    folder: 'clients/mediawiki',
    other: { create: 'phpClient', namespace: 'Kask' },
  },
])('the $client', ({ client, folder, other }) => {
  /** Runs a script in which the page writes and reads with the client, and prints "ok". */
  function run(script: string): Promise<string> {
    const input = { client, options: { url: kask.url(''), timeoutMs: 30_000 }, steps: ['write', 'read'] };
    const options = { program: release.php, env: { MW_INSTALL_PATH: release.directory } };
    return runPhp(['-r', script, JSON.stringify(input)], options);
  }

  it('lets the other package load and work in the same process', async () => {
    const script = `require '${PAGE}';
      Kask\\follow(Kask\\${other.create}($input['options']), $input['steps']);
      Kask\\follow($calls, $input['steps']);
      echo ' both';`;
    expect(await run(script)).toBe('ok both');
  });

  it('works beside a release of the other package that has an incompatible transport', async () => {
    const classes = SHARED_CLASSES.map((name) => `abstract class ${name} {}`).join(' ');
    expect(await run(`namespace ${other.namespace}; ${classes} require '${PAGE}';`)).toBe('ok');
  });

  it.each([
    ['refuses', '7.64.1', /requires linked library lib-curl >=7\.65/],
    ['accepts', '7.65.0', /Nothing to install/],
  ])('has a composer.json with which Composer %s libcurl %s', (_, version, output) => {
    const home = temporaryDirectory();
    const cwd = path.join(home, 'package');
    cpSync(path.join(REPOSITORY, folder), cwd, { recursive: true });
    const config = { platform: { 'lib-curl': version } };
    const repositories = { 'packagist.org': false };
    writeFileSync(path.join(home, 'config.json'), JSON.stringify({ config, repositories }));
    const env = { PATH: process.env.PATH, COMPOSER_HOME: home, COMPOSER_ALLOW_SUPERUSER: '1' };
    const { stderr } = spawnSync('composer', ['update', '--dry-run'], { cwd, env, encoding: 'utf8' });
    expect(stderr).toMatch(output);
  });
});
