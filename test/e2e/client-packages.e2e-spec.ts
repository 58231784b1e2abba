import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { KaskProcess } from '../harness/kask.js';
import { fencesOf } from '../harness/manual-blocks.js';
import { REPOSITORY } from '../harness/repository.js';

jest.setTimeout(180_000);

/** Packages of an application that uses the client. */
const DEPENDENCIES = [
  'express',
  'express-session',
  '@types/express',
  '@types/express-session',
  '@types/node',
];

describe('the package kask-client, installed as the README says', () => {
  const directory = mkdtempSync(path.join(tmpdir(), 'kask-packages-'));
  const at = (...names: string[]): string => path.join(directory, ...names);
  let kask: KaskProcess;

  beforeAll(async () => {
    const dependencies = Object.fromEntries(
      DEPENDENCIES.map((name) => [name, `file:${path.join(REPOSITORY, 'node_modules', name)}`]),
    );
    writeFileSync(at('package.json'), JSON.stringify({ type: 'module', dependencies }));
    const commands = blockOf('Install').replace('npm ci && ', '').replaceAll('../shop', directory);
    expect(commands).toMatch(/^npm pack .*\ncd .* && npm install .*\n$/);
    run('sh', ['-ec', commands], REPOSITORY);
    kask = await KaskProcess.start({ storage: 'embedded' });
  });
  afterAll(async () => {
    await kask?.stop();
    rmSync(directory, { recursive: true });
  });

  /** The code below a heading of the README, with the URL of the running service. */
  function blockOf(heading: string): string {
    const fences = fencesOf(readFileSync(path.join(REPOSITORY, 'clients/typescript/README.md'), 'utf8'));
    const block = `${fences.find((fence) => fence.heading === heading)?.text ?? ''}\n`;
    return block.replace('http://127.0.0.1:8080', kask?.origin ?? '');
  }

  function runModule(name: string, code: string): string {
    writeFileSync(at(name), code);
    return run(process.execPath, [at(name)], directory);
  }

  it('contains code, types, documents and a license, and has no dependencies', () => {
    const installed = at('node_modules/kask-client');
    const files = readdirSync(installed, { recursive: true, encoding: 'utf8' }).sort();
    const others = files.filter((file) => !/^dist\/[\w-]+(\.d\.ts|\.js)$/.test(file));
    expect(others).toEqual(['LICENSE', 'README.md', 'dist', 'package.json']);
    const manifest = JSON.parse(readFileSync(path.join(installed, 'package.json'), 'utf8')) as object;
    expect(manifest).not.toHaveProperty('dependencies');
    expect(manifest).toMatchObject({ peerDependenciesMeta: { 'express-session': { optional: true } } });
  });

  it('runs the first example of README.md', () => {
    expect(runModule('first.mjs', blockOf('Use'))).toBe('a session of Alice\n');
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
      new KaskStore({ client, secret: 'secret' }).get('absent', (error, session) => console.log(error, session));`;
    expect(runModule('required.cjs', code)).toMatch(/^null null$/m);
  });

  it('has types for strict applications', () => {
    writeFileSync(
      at('application.ts'),
      `import { KaskClient, KaskError, KaskRefused, KaskUnavailable, type Session } from 'kask-client';
       import { KaskStore } from 'kask-client/express-session';
       import session from 'express-session';
       const client = new KaskClient({ url: new URL('https://kask.example/v1/'), tls: { ca: 'pem', passphrase: 'p' }, retries: 0 });
       session({ secret: 'secret', store: new KaskStore({ client, secret: 'secret', prefix: 'shop:' }) });
       const read: Session | undefined = await client.get('key');
       const bytes: Uint8Array | undefined = read?.value;
       await client.set('key', bytes ?? 'text', { ttl: 60 });
       const known: boolean = await client.touch('key');
       const { pending }: { pending: boolean } = await client.delete('key', { final: true });
       const error: KaskError = new KaskRefused('refused');
       if (error instanceof KaskUnavailable) console.log(error.outcomeUnknown satisfies boolean, known, pending);
       // @ts-expect-error -- the session may be absent
       read.value;`,
    );
    const tsc = path.join(REPOSITORY, 'node_modules/typescript/bin/tsc');
    const options = '--strict --noEmit --skipLibCheck --module nodenext --target es2022 --types node';
    run(process.execPath, [tsc, ...options.split(' '), 'application.ts'], directory);
  });
});

function run(command: string, args: string[], cwd: string): string {
  const env = { ...process.env, npm_config_offline: 'true', npm_config_audit: 'false' };
  return execFileSync(command, args, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
}
