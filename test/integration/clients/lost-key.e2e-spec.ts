import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import type { Readable } from 'node:stream';
import { buildLoginExample } from '../../harness/clients/client-package.js';
import { CookieJar } from '../../harness/http/cookie-jar.js';
import { freePort } from '../../harness/system/free-ports.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { coreClient, kaskExtension, MediaWiki, originOf } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(180_000);

/** A browser. `visit` returns whether the user is logged in, or the status of an error page. */
interface User {
  logIn(): Promise<unknown>;
  visit(): Promise<boolean | number>;
}

describe('a user whose session has a missing encryption key', () => {
  const directory = temporaryDirectory();
  const keyFile = path.join(directory, 'keys');
  const reaper = new ProcessReaper(directory);
  const writer = new KeyFileWriter();
  const applications: ChildProcess[] = [];
  let settings: Record<string, unknown>;
  let kask: KaskProcess;
  let wiki: MediaWiki;

  beforeAll(async () => {
    writer.write(keyFile, ['value a', 'row a']);
    const embedded = { path: path.join(directory, 'data') };
    settings = {
      storage: 'embedded',
      embedded,
      listen_port: await freePort(),
      encryption: { key_file: keyFile },
    };
    kask = await KaskProcess.start(settings);
    wiki = await MediaWiki.install();
  });
  afterAll(async () => {
    for (const application of applications) application.kill('SIGKILL');
    await wiki?.remove();
    await kask?.stop();
    await reaper.finish();
  });

  async function useKeys(...lines: string[]): Promise<void> {
    const reloads = (): number => kask.logs().filter(({ msg }) => msg === 'encryption keys reloaded').length;
    const before = reloads();
    writer.write(keyFile, [...lines, 'row a']);
    await kask.waitForLog(() => reloads() > before);
  }

  async function wikiUser(client: typeof kaskExtension): Promise<User> {
    await wiki.serve(client({ url: kask.url('') }));
    const user = new WikiUser(wiki);
    return {
      logIn: () => user.logIn(wiki.admin.name, wiki.admin.password),
      visit: async () => {
        const { status, userName } = await user.read('Main Page');
        return status === 200 ? userName === wiki.admin.name : status;
      },
    };
  }

  function startExample(program: string, args: string[]): ChildProcess {
    const env = { ...process.env, KASK_URL: kask.url(''), PORT: '0', SESSION_SECRET: 'a secret' };
    const application = spawn(program, args, { cwd: path.join(REPOSITORY, 'clients'), env });
    applications.push(application);
    reaper.watch(applications.map(({ pid }) => pid as number));
    return application;
  }

  function exampleUser(origin: string, login: { path: string; form: Record<string, string> }): User {
    const cookies = new CookieJar();
    const open = async (url: string, options?: RequestInit): Promise<boolean | number> => {
      const response = await fetch(url, {
        ...options,
        redirect: 'manual',
        headers: { cookie: cookies.header() },
      });
      cookies.keep(response);
      const text = await response.text();
      return response.status === 200 ? text.includes('Log out') : response.status;
    };
    return {
      logIn: () => open(origin + login.path, { method: 'POST', body: new URLSearchParams(login.form) }),
      visit: () => open(origin),
    };
  }

  async function phpUser(): Promise<User> {
    const origin = await originOf(startExample('php', ['-S', '127.0.0.1:0', 'php/example/index.php']));
    return exampleUser(origin, { path: '/', form: { name: 'Ada' } });
  }

  async function expressUser(): Promise<User> {
    const { stdout } = startExample(process.execPath, [buildLoginExample(path.join(directory, 'clone'))]);
    const [line] = (await once(stdout as Readable, 'data')) as [Buffer];
    const form = { user: 'ada', password: 'correct horse battery staple' };
    return exampleUser(line.toString().trim(), { path: '/login', form });
  }

  it('stays logged in with our clients, and logs in again after the key is declared lost', async () => {
    const users = [await wikiUser(kaskExtension), await phpUser(), await expressUser()];
    const logIn = () => Promise.all(users.map((user) => user.logIn()));
    const visit = () => Promise.all(users.map((user) => user.visit()));
    await useKeys('value first', 'value a');
    await logIn();
    // A rotation whose last step comes too early. Only a restart loads that file.
    await useKeys('value second', 'value first');
    await kask.stop();
    writer.write(keyFile, ['value second', 'row a']);
    kask = await KaskProcess.start(settings);
    expect(await visit()).toEqual([503, 503, 503]);
    await useKeys('value first', 'value second');
    expect(await visit()).toEqual([true, true, true]);

    await useKeys('value second', 'lost first');
    expect(await visit()).toEqual([false, false, false]);
    await logIn();
    expect(await visit()).toEqual([true, true, true]);
  });

  it("logs in again with MediaWiki's own client after the key is declared lost", async () => {
    const user = await wikiUser(coreClient);
    await user.logIn();
    expect(await user.visit()).toBe(true);
    await useKeys('value third', 'lost a', 'lost first', 'lost second');
    expect(await user.visit()).toBe(false);
    await user.logIn();
    expect(await user.visit()).toBe(true);
    expect(wiki.sessionErrors()).toEqual([]);
  });
});
