import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { PhpFpm } from '../../harness/clients/php-fpm.js';
import { phpSessionKey } from '../../harness/clients/php.js';
import { createFreshClone } from '../../harness/guides/fresh-clone.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const FENCES = fencesOf(readFileSync(path.join(REPOSITORY, 'clients/php/README.md'), 'utf8'));

// A stranger could publish a package with our name.
it.each([
  { when: 'without composer.json', before: '', isInstalled: true },
  { when: 'without the clone', before: 'rm ../kask', isInstalled: false },
  {
    when: 'if `composer config` fails',
    before: 'composer() { [ "$1" != config ] && command composer "$@"; }',
    isInstalled: false,
  },
])(
  'the commands of the README do not ask Packagist for our package $when',
  async ({ before, isInstalled }) => {
    const requested: string[] = [];
    const registry = createServer(({ url = '' }, response) => {
      requested.push(url);
      response.end(JSON.stringify({ packages: {}, 'metadata-url': '/p2/%package%.json' }));
    });
    await once(registry.listen(0, '127.0.0.1'), 'listening');
    const home = temporaryDirectory();
    try {
      const url = `http://127.0.0.1:${(registry.address() as AddressInfo).port}`;
      const repositories = { 'packagist.org': { type: 'composer', url } };
      writeFileSync(
        path.join(home, 'config.json'),
        JSON.stringify({ repositories, config: { 'secure-http': false } }),
      );
      symlinkSync(REPOSITORY, path.join(home, 'kask'));
      const cwd = path.join(home, 'shop');
      mkdirSync(cwd);
      const env = { PATH: process.env.PATH, COMPOSER_HOME: home, COMPOSER_ALLOW_SUPERUSER: '1' };
      const { text } = FENCES.find(({ heading }) => heading === 'Install')!;
      // Without `-e`, because a terminal continues after a command has failed.
      await once(spawn('sh', ['-c', `${before}\n${text}`], { cwd, env, stdio: 'ignore' }), 'exit');
      expect(requested.filter((target) => target.includes('kask'))).toEqual([]);
      expect(existsSync(path.join(cwd, 'vendor/kask/session-handler'))).toBe(isInstalled);
    } finally {
      registry.close();
    }
  },
);

describe('the PHP client, installed as the README says, after the clone is deleted', () => {
  const directory = temporaryDirectory();
  const shop = path.join(directory, 'shop');
  let kask: KaskProcess;

  beforeAll(async () => {
    kask = await KaskProcess.start({ storage: 'embedded', default_ttl: 86_400, max_ttl: 864_000 });
    const clone = path.join(directory, 'kask');
    createFreshClone(clone);
    mkdirSync(shop);
    writeFileSync(path.join(shop, 'composer.json'), '{ "repositories": { "packagist.org": false } }');
    run('sh', '-ec', blockOf('Install'));
    rmSync(clone, { recursive: true });
  });
  afterAll(() => kask?.stop());

  /** The code below a heading of the README, with the URL of the running service. */
  function blockOf(heading: string): string {
    const block = FENCES.find((fence) => fence.heading === heading)!;
    return block.text.replace('http://127.0.0.1:8080', kask.origin);
  }

  function run(command: string, ...args: string[]): string {
    const composer = { COMPOSER_HOME: path.join(directory, 'composer'), COMPOSER_ALLOW_SUPERUSER: '1' };
    const env = { ...process.env, ...composer };
    return execFileSync(command, args, { cwd: shop, env, encoding: 'utf8', stdio: 'pipe' });
  }

  it('stores a session in the first example, under the key that the README gives', async () => {
    const id = run('php', '-r', `${blockOf('Use')} echo session_id();`);
    const key = run('sh', '-ec', `id=${id}\n${blockOf('Keys')}`).trim();
    expect(await (await fetch(kask.url(key))).text()).toContain('visits|i:1;');
  });

  it.each([
    { limit: "Laravel's lifetime", lifetimeMinutes: 120, ttlHours: 2 },
    { limit: 'max_ttl if its lifetime is longer', lifetimeMinutes: 43_200, ttlHours: 240 },
  ])('stores a session of Laravel for $limit', async ({ lifetimeMinutes, ttlHours }) => {
    const script = `require 'vendor/autoload.php';
      require 'Illuminate/Session/autoload.php';
      require 'Illuminate/Container/autoload.php';
      require 'Illuminate/Config/autoload.php';
      $app = new Illuminate\\Container\\Container();
      $app['config'] = new Illuminate\\Config\\Repository(['session' => ['driver' => 'kask', 'lifetime' => ${lifetimeMinutes}]]);
      $app['session'] = new Illuminate\\Session\\SessionManager($app);
      $provider = new class($app) extends Illuminate\\Support\\ServiceProvider {
        public function boot(): void { ${blockOf('Laravel')} }
      };
      $provider->boot();
      $session = $app['session']->driver();
      $session->start();
      $session->save();
      echo $session->getId();`;
    const { headers } = await fetch(kask.url(phpSessionKey('shop:', run('php', '-r', script))));
    // In hours, because the TTL has begun to count down.
    expect(Math.round(Number(headers.get('kask-ttl')) / 3_600)).toBe(ttlHours);
  });

  describe('in Symfony', () => {
    const site = path.join(shop, 'index.php');
    let fpm: PhpFpm;

    beforeAll(() => {
      copyFileSync(path.join(REPOSITORY, 'test/harness/clients/symfony-site.php'), site);
      mkdirSync(path.join(shop, 'config/packages'), { recursive: true });
      // The variable lets a pool use the same compiled container with another Kask.
      const configuration = blockOf('Symfony').replace(kask.origin, '%env(KASK_ORIGIN)%');
      writeFileSync(path.join(shop, 'config/packages/kask.yaml'), configuration);
      const listener = FENCES.find(({ heading, info }) => heading === 'Symfony' && info === 'php')!;
      writeFileSync(path.join(shop, 'KaskOutageListener.php'), `<?php ${listener.text}`);
    });
    afterEach(() => fpm?.stop());

    const startPool = (origin: string, ...settings: string[]) =>
      PhpFpm.start(`env[KASK_ORIGIN] = "${origin}"`, ...settings);

    it('keeps a user logged in until the logout, which closes the key', async () => {
      fpm = await startPool(kask.origin);
      const { cookie } = await fpm.request(site, { uri: '/log-in' });
      expect((await fpm.request(site, { cookie })).body).toBe('Ada');
      const url = kask.url(phpSessionKey('shop:', cookie?.split('=')[1]));
      const session = await (await fetch(url)).text();
      expect(session).toContain('Ada');
      await fpm.request(site, { uri: '/log-out', cookie });
      expect((await fetch(url, { method: 'PUT', body: session })).status).toBe(201);
      expect((await fpm.request(site, { cookie })).body).toBe('anonymous');
    });

    it.each(['/', '/template', '/log-out'])(
      'answers %s with 503 in an outage, and keeps the cookie',
      async (uri) => {
        fpm = await startPool('http://127.0.0.1:1');
        const cookie = `PHPSESSID=${'a'.repeat(32)}`;
        const page = await fpm.request(site, { uri, cookie });
        expect([page.status, page.cookie ?? cookie]).toEqual([503, cookie]);
        expect(fpm.log).toMatch(/Kask does not respond|The template failed/);
      },
    );

    it('logs no error while the sessions are in Kask', async () => {
      fpm = await startPool(kask.origin);
      const { cookie } = await fpm.request(site, { uri: '/log-in' });
      await fpm.request(site, { uri: '/log-out', cookie });
      expect(fpm.log).not.toContain('not in Kask');
    });

    it('fails the page if the pool has locked another handler', async () => {
      fpm = await startPool(kask.origin, 'php_admin_value[session.save_handler] = files');
      expect((await fpm.request(site, { uri: '/log-in' })).status).toBe(500);
      expect(fpm.log).toContain('session.save_handler is locked');
    });
  });
});
