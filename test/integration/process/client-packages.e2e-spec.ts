import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { minifySync } from '@swc/core';
import { installNodeClient, nodeClientBlock } from '../../harness/clients/client-package.js';
import { createFreshClone, runInClone } from '../../harness/guides/fresh-clone.js';
import { CookieJar } from '../../harness/http/cookie-jar.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { REPOSITORY } from '../../harness/repository.js';
import { freePort } from '../../harness/system/free-ports.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(180_000);

/** Packages of an application that uses the client. */
const DEPENDENCIES = [
  'express',
  'express-session',
  '@types/express',
  '@types/express-session',
  '@types/node',
];

describe('the package kask-client, installed from a fresh clone as the README says', () => {
  const directory = temporaryDirectory();
  const at = (...names: string[]): string => path.join(directory, 'shop', ...names);
  let kask: KaskProcess;

  const startKask = (port: number): Promise<KaskProcess> =>
    KaskProcess.start({
      storage: 'embedded',
      embedded: { path: path.join(directory, 'data') },
      listen_port: port,
    });

  beforeAll(async () => {
    const packages = DEPENDENCIES.map((name) => [name, path.join(REPOSITORY, 'node_modules', name)] as const);
    installNodeClient(directory, Object.fromEntries(packages));
    kask = await startKask(await freePort());
  });
  afterAll(() => kask?.stop());

  const blockOf = (heading: string): string => nodeClientBlock(heading, kask.origin);

  function runNode(...args: string[]): string {
    return execFileSync(process.execPath, args, { cwd: at(), encoding: 'utf8', stdio: 'pipe' });
  }

  function runModule(name: string, code: string): string {
    writeFileSync(at(name), code);
    return runNode(name);
  }

  it('contains code, types, documents and a license, and has no dependencies', () => {
    const installed = at('node_modules/kask-client');
    const files = readdirSync(installed, { recursive: true, encoding: 'utf8' }).sort();
    expect(files).toEqual(expect.arrayContaining(['dist/kask-client.js', 'dist/kask-store.js']));
    const others = files.filter((file) => !/^dist\/[\w-]+(\.d\.ts|\.js)$/.test(file));
    expect(others).toEqual(['LICENSE', 'README.md', 'dist', 'package.json']);
    const manifest = JSON.parse(readFileSync(path.join(installed, 'package.json'), 'utf8')) as object;
    expect(manifest).not.toHaveProperty('dependencies');
    expect(manifest).toMatchObject({ peerDependenciesMeta: { 'express-session': { optional: true } } });
  });

  it('runs the example without express-session', () => {
    expect(runModule('client.mjs', blockOf('Without express-session'))).toBe('a session of Alice\n');
  });

  it('runs the example for the sessions of a user', () => {
    const setup = `${blockOf('express-session')}
      const [user, handle, request] = [7, 'unknown', { sessionID: 'first' }];
      const writer = new KaskStore({ client, secret, user: () => user });
      for (const id of ['first', 'second']) await writer.set(id, { cookie: {}, userId: user });`;
    const report = 'console.log(list.length, (await store.sessionsOf(user)).length);';
    expect(runModule('user.mjs', `${setup} { ${blockOf('Sessions of a user')} ${report} }`)).toBe('2 1\n');
  });

  it('runs the example for express-session', () => {
    const visit = `
      app.get('/', ({ session }, response) => response.end(String((session.visits = (session.visits ?? 0) + 1))));
      const server = app.listen(0, '127.0.0.1', async () => {
        const url = 'http://127.0.0.1:' + server.address().port;
        const first = await fetch(url);
        const [cookie] = first.headers.getSetCookie();
        await first.text(); // express-session ends the response after the session is stored.
        console.log(await (await fetch(url, { headers: { cookie } })).text());
        process.exit();
      });`;
    expect(runModule('store.mjs', blockOf('express-session') + visit)).toBe('2\n');
  });

  it('works with require, and does not keep a process alive', () => {
    const code = `
      const { KaskClient } = require('kask-client');
      const { KaskStore } = require('kask-client/express-session');
      const client = new KaskClient({ url: '${kask.origin}/sessions/v1/' });
      new KaskStore({ client, secret: 'secret' }).get('absent', (error, session) => console.log(String(error), String(session)));`;
    expect(runModule('required.cjs', code)).toMatch(/^null null$/m);
  });

  it('warns and keeps the process running if session.destroy() without a callback fails', () => {
    const code = `
      const { Session } = require('express-session');
      const { KaskClient } = require('kask-client');
      const { KaskStore } = require('kask-client/express-session');
      const sessionStore = new KaskStore({ client: new KaskClient({ url: 'http://127.0.0.1:1/' }), secret: 'secret' });
      process.on('warning', ({ code }) => setImmediate(console.log, code));
      new Session({ sessionID: 'id', sessionStore }).destroy();`;
    expect(runModule('unawaited.cjs', code)).toBe('KASK_CALL_FAILED\n');
  });

  it('keeps the names of its errors after minification', () => {
    const source = readFileSync(at('node_modules/kask-client/dist/errors.js'), 'utf8');
    writeFileSync(
      at('minified.cjs'),
      minifySync(source, { toplevel: true, mangle: { toplevel: true } }).code,
    );
    const code = `
      const classes = Object.values(require('./minified.cjs'));
      console.log(classes.map((each) => new each('message').name).sort().join(' '));`;
    expect(runModule('names.cjs', code)).toBe('KaskError KaskProtocolError KaskRefused KaskUnavailable\n');
  });

  it('loads in Jest without a transform', () => {
    writeFileSync(
      at('client.test.js'),
      `it('loads', () => {
         expect(require('kask-client').KaskClient).toBeDefined();
         expect(require('kask-client/express-session').KaskStore).toBeDefined();
       });`,
    );
    const jestProgram = path.join(REPOSITORY, 'node_modules/jest/bin/jest.js');
    const result = runNode(jestProgram, '--json', '--cacheDirectory', path.join(directory, 'cache'));
    expect(JSON.parse(result)).toMatchObject({ numPassedTests: 1 });
  });

  it.each([
    ['application.mts', '--module nodenext'],
    ['application.cts', '--module node16'],
    ['application.ts', '--module commonjs --moduleResolution node --ignoreDeprecations 6.0'],
  ])('has types for a strict %s with %s', (file, modules) => {
    writeFileSync(
      at(file),
      `import { KaskClient, KaskError, KaskRefused, KaskUnavailable, type Session } from 'kask-client';
       import { KaskStore } from 'kask-client/express-session';
       import session from 'express-session';
       const client = new KaskClient({ url: new URL('https://kask.example/v1/'), tls: { ca: 'pem', passphrase: 'p' }, retries: 0 });
       const store = new KaskStore({ client, secret: 'secret', prefix: 'shop:' });
       session({ secret: 'secret', store });
       async function use() {
         const data: session.SessionData | null = await store.get('id');
         store.get('id', (error, found) => console.log(error, found?.cookie, data));
         await store.destroy('id').catch(console.log);
         const read: Session | undefined = await client.get('key');
         const bytes: Uint8Array | undefined = read?.value;
         await client.set('key', bytes ?? 'text', { ttl: 60 });
         const known: boolean = (await client.touch('key')) !== undefined;
         const { pending }: { pending: boolean } = await client.delete('key', { final: true });
         const error: KaskError = new KaskRefused('refused');
         if (error instanceof KaskUnavailable) console.log(error.outcomeUnknown satisfies boolean, known, pending);
         // @ts-expect-error -- the session may be absent
         read.value;
       }`,
    );
    const tsc = path.join(REPOSITORY, 'node_modules/typescript/bin/tsc');
    const options = `--strict --noEmit --skipLibCheck --target es2022 --types node ${modules}`;
    runNode(tsc, ...options.split(' '), file);
  });

  describe('the example of a login', () => {
    const example = path.join(directory, 'kask/clients/typescript/examples/login/server.mjs');
    let application: ChildProcess;
    let origin: string;

    beforeAll(async () => {
      const env = { ...process.env, KASK_URL: kask.url(''), PORT: '0', SESSION_SECRET: 'a secret' };
      application = spawn(process.execPath, [example], { env, stdio: ['ignore', 'pipe', 'inherit'] });
      const [line] = (await once(application.stdout as NodeJS.ReadableStream, 'data')) as [Buffer];
      origin = line.toString().trim();
    });
    afterAll(() => void application?.kill());

    async function visit(jar: CookieJar, target: string, form?: Record<string, string>): Promise<string> {
      const response = await fetch(origin + target, {
        method: form ? 'POST' : 'GET',
        redirect: 'manual',
        headers: { cookie: jar.header() },
        ...(form && { body: new URLSearchParams(form) }),
      });
      jar.keep(response);
      return `${response.status} ${await response.text()}`;
    }

    it('does not start without a secret', () => {
      const { stderr } = spawnSync(process.execPath, [example], { env: { PORT: '0' }, timeout: 30_000 });
      expect(String(stderr)).toContain('The secret that signs sessions is missing');
    });

    it('keeps a user logged in through an outage, until the logout', async () => {
      const login = { user: 'ada', password: 'correct horse battery staple' };
      const jar = new CookieJar();
      expect(await visit(jar, '/')).toMatch(/^200 [^]*name="password"/);
      expect(await visit(jar, '/login', { ...login, password: 'wrong' })).toMatch(/^403 /);
      expect(await visit(jar, '/login', login)).toMatch(/^302 /);
      const home = await visit(jar, '/');
      expect(home).toMatch(/^200 [^]*ada is logged in since 20/);

      const port = Number(new URL(kask.origin).port);
      await kask.stop();
      for (const form of [undefined, login])
        expect(await visit(jar, form ? '/login' : '/', form)).toMatch(/^503 /);
      kask = await startKask(port);
      expect(await visit(jar, '/')).toBe(home);

      const copy = jar.copy();
      expect(await visit(jar, '/logout', {})).toMatch(/^302 /);
      expect(await visit(copy, '/')).toMatch(/^200 [^]*name="password"/);
    });

    it('lists the devices of a user, and logs out one of them or all others', async () => {
      const [own, ...others] = [new CookieJar(), new CookieJar(), new CookieJar(), new CookieJar()];
      const countLoggedIn = async (): Promise<number> =>
        (await Promise.all(others.map((jar) => visit(jar, '/')))).filter((page) => page.includes('ada is'))
          .length;
      for (const jar of [own, ...others])
        await visit(jar, '/login', { user: 'ada', password: 'correct horse battery staple' });
      const page = await visit(own, '/devices');
      const handles = page.match(/(?<=name="handle" value=")\w+/g) ?? [];
      expect([page.match(/This device/g)?.length, handles.length]).toEqual([1, 3]);
      expect(await visit(new CookieJar(), '/devices/logout-others', {})).toMatch(/^302 /);
      expect(await visit(own, '/devices/logout', { handle: handles[0]! })).toMatch(/^302 /);
      expect(await countLoggedIn()).toBe(2);
      expect(await visit(own, '/devices/logout-others', {})).toMatch(/^302 /);
      expect(await countLoggedIn()).toBe(0);
      expect(await visit(own, '/devices')).toMatch(/^200 [^]*This device/);
    });
  });
});

it('publishes the code of kask-client from a fresh clone with the command in CONTRIBUTING.md', () => {
  const clone = temporaryDirectory();
  createFreshClone(clone);
  const [command] = /(?<=`)[^`\n]*npm publish[^`]*/.exec(
    readFileSync(path.join(clone, 'CONTRIBUTING.md'), 'utf8'),
  )!;
  expect(runInClone(clone, `npm ci && ${command} --dry-run --json`)).toContain('"dist/kask-client.js"');
});
