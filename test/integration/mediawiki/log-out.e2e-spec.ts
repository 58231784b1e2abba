import { readFileSync } from 'node:fs';
import path from 'node:path';
import { KaskProcess } from '../../harness/service/kask.js';
import { coreClient, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
import { openBackend, type SessionBackend } from '../../harness/storage/session-backend.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';

jest.setTimeout(120_000);

const page = readFileSync(path.join(REPOSITORY, 'docs/run/log-out.md'), 'utf8');

describe('log-out.md', () => {
  let wiki: MediaWiki;
  let backend: SessionBackend;
  let kask: KaskProcess;
  let remembered: WikiUser;
  let other: WikiUser;

  const serve = (tokenVersion: string): Promise<void> =>
    wiki.serve(`${coreClient({ url: kask.url('') })}
      $wgAutoCreateTempUser['enabled'] = true;
      $wgAuthenticationTokenVersion = '${tokenVersion}';`);
  const names = async (): Promise<unknown[]> => [
    (await remembered.read('Main Page')).userName,
    (await other.read('Main Page')).userName,
  ];

  beforeAll(async () => {
    wiki = await MediaWiki.install();
    backend = await openBackend('embedded');
    kask = await KaskProcess.start(backend.settings);
    await serve('1');
  }, 300_000);
  beforeEach(async () => {
    const { name, password } = wiki.admin;
    remembered = new WikiUser(wiki);
    await remembered.logIn(name, password, { isRemembered: true });
    other = new WikiUser(wiki);
    await other.logIn(name, password);
    expect(await names()).toEqual([name, name]);
  });
  afterAll(async () => {
    await wiki?.remove();
    await kask?.stop();
    await backend?.close();
  });

  it('the end of their sessions does not log out users with "Keep me logged in"', async () => {
    for (const user of [remembered, other]) await fetch(kask.url(user.sessionKey()), { method: 'DELETE' });
    expect(await names()).toEqual([wiki.admin.name, undefined]);
  });

  it.each<[string, (user: WikiUser) => Promise<unknown>]>([
    ['a temporary account', (user) => user.edit('Temporary', 'Typed by a visitor.')],
    [
      'a client of action=login',
      async (user) => {
        const { name: lgname, password: lgpassword } = wiki.admin;
        return user.callApi({ action: 'login', lgname, lgpassword, lgtoken: await user.apiToken('login') });
      },
    ],
  ])('the end of its session does not log out %s', async (_, logIn) => {
    const user = new WikiUser(wiki);
    await logIn(user);
    const name = decodeURIComponent(user.cookie('UserName'));
    await fetch(kask.url(user.sessionKey()), { method: 'DELETE' });
    expect(await user.callApi({ action: 'query', meta: 'userinfo' })).toHaveProperty(
      'query.userinfo.name',
      name,
    );
  });

  it('the script logs out one user', async () => {
    const [, command = ''] = /`(php maintenance[^`]+)`/.exec(page) ?? [];
    expect(await wiki.runCommands(command.replace('NAME', wiki.admin.name))).toMatch(/Invalidated sessions/);
    expect(await names()).toEqual([undefined, undefined]);
  });

  it('another $wgAuthenticationTokenVersion logs out all users', async () => {
    await serve('2');
    expect(await names()).toEqual([undefined, undefined]);
  });

  it('sessions contain the token of the cookie', async () => {
    const value = await (await fetch(kask.url(remembered.sessionKey()))).text();
    expect(value).toContain(remembered.cookie('Token'));
  });

  it('users with "Keep me logged in" cannot edit during an outage', async () => {
    const editPage = await remembered.read('Main Page', { action: 'edit' });
    await kask.kill();
    const answer = await remembered.save(editPage, 'Written during an outage.');
    expect(answer).toMatchObject({
      userName: wiki.admin.name,
      text: expect.stringContaining('loss of session data'),
    });
  });
});
