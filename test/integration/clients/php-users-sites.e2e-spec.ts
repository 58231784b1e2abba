import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { PhpFpm } from '../../harness/clients/php-fpm.js';
import { PHP_README, USER_RECIPES } from '../../harness/clients/php-users.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// "Log out my other devices" on whole websites.

jest.setTimeout(120_000);

let kask: KaskProcess;
let fpm: PhpFpm;

beforeAll(async () => {
  kask = await KaskProcess.start({ storage: 'embedded' });
  fpm = await PhpFpm.start(`env[KASK_URL] = "${kask.url('')}"`, 'env[SESSION_SECRET] = secret');
});
afterAll(() => Promise.all([fpm?.stop(), kask?.stop()]));

it('the example logs out the other devices of a user', async () => {
  const example = path.join(REPOSITORY, 'clients/php/example/index.php');
  const logIn = async (name: string) => {
    const { cookie } = await fpm.request(example);
    return (await fpm.request(example, { cookie, form: `name=${name}` })).cookie;
  };
  const cookies = [await logIn('Ada'), await logIn('Ada'), await logIn('Bob')];
  const { body } = await fpm.request(example, { cookie: cookies[0], form: 'logout-others=' });
  expect(body).toContain('Devices logged out: 1.');
  const pages = await Promise.all(cookies.map((cookie) => fpm.request(example, { cookie })));
  expect(pages.map((page) => /You are (\w+)/.exec(page.body)?.[1])).toEqual(['Ada', undefined, 'Bob']);
});

describe('Symfony, configured as the README says', () => {
  const project = temporaryDirectory();
  const site = path.join(project, 'index.php');

  beforeAll(() => {
    const [, ...additions] = /add `(.*?)` and `(.*?)` to the handler/.exec(PHP_README)!;
    const configuration = fencesOf(PHP_README)
      .find(({ heading }) => heading === 'Symfony')!
      .text.replace('http://127.0.0.1:8080', kask.origin)
      .replace('calls:', (calls) => [...additions, calls].join('\n    '));
    for (const folder of ['config/packages', 'vendor'])
      mkdirSync(path.join(project, folder), { recursive: true });
    writeFileSync(path.join(project, 'config/packages/kask.yaml'), configuration);
    writeFileSync(path.join(project, 'SessionUser.php'), `<?php ${USER_RECIPES.symfony}`);
    writeFileSync(
      path.join(project, 'vendor/autoload.php'),
      `<?php require '${REPOSITORY}/clients/php/autoload.php';`,
    );
    copyFileSync(path.join(REPOSITORY, 'test/harness/clients/symfony-firewall-site.php'), site);
  });

  const logIn = async (name: string) => (await fpm.request(site, { uri: `/in/log-in?name=${name}` })).cookie;
  async function open(uri: string, cookie?: string): Promise<unknown> {
    const { status, body } = await fpm.request(site, { uri, cookie });
    if (status !== 200) throw new Error(fpm.log);
    return (JSON.parse(body) as unknown[])[0];
  }

  it('lists and ends the sessions of a user, also after a write outside the firewall', async () => {
    const cookies = [await logIn('Ada'), await logIn('Ada'), await logIn('Bob')];
    await open('/out/buy', cookies[1]);
    expect(((await open('/in/list', cookies[0])) as boolean[]).sort()).toEqual([false, true]);
    expect(await open('/in/log-out-others', cookies[0])).toBe(1);
    expect(await Promise.all(cookies.map((cookie) => open('/in/user', cookie)))).toEqual([
      'Ada',
      null,
      'Bob',
    ]);
  });

  it('ends a session in which its user impersonates another one', async () => {
    const [own, stolen] = [await logIn('Ada'), await logIn('Ada')];
    const { cookie = stolen } = await fpm.request(site, { uri: '/in/user?_switch_user=Bob', cookie: stolen });
    expect(await open('/in/user', cookie)).toBe('Bob');
    await open('/in/log-out-others', own);
    expect(await open('/in/user', cookie)).toBeNull();
  });
});
