import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { createFreshClone, runInClone } from '../../harness/guides/fresh-clone.js';
import { listingOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// An install from a git URL first installs all development packages.
jest.setTimeout(1_200_000);

const GLOBAL_INSTALL = listingOf('ways-to-start.md', 'npm', 'sh');

/** Runs a script without the settings of an npm that has started the tests, and returns its output. */
async function run(cwd: string, script: string): Promise<string> {
  const inherited = Object.entries(process.env).filter(
    ([name]) => !name.startsWith('npm_') || /^npm_config_(registry|cache|userconfig)$/.test(name),
  );
  const env = {
    ...Object.fromEntries(inherited),
    npm_config_prefer_offline: 'true',
    npm_config_audit: 'false',
  };
  return (await promisify(execFile)('bash', ['-euc', script], { cwd, env, maxBuffer: 2 ** 26 })).stdout;
}

function newClone(): string {
  const clone = temporaryDirectory();
  createFreshClone(clone);
  return clone;
}

async function expectToStoreSession(command: string): Promise<void> {
  const program = (file: string) => [command, '--config', file];
  const kask = await KaskProcess.start({ storage: 'embedded', docs_page: true }, { program });
  await kask.http.put(kask.path('alice')).send('Alice is logged in').expect(201);
  expect(await (await fetch(kask.url('alice'))).text()).toBe('Alice is logged in');
  for (const page of ['/docs', '/openapi']) await kask.http.get(page).expect(200);
  expect(await kask.stop()).toBe(0);
}

describe('a git URL', () => {
  let clone: string;
  beforeAll(async () => {
    clone = newClone();
    await run(
      clone,
      'git init && git add . && git -c user.name=Ada -c user.email=ada@example.org commit -m Kask',
    );
  });

  it('installs a kask that stores a session', async () => {
    const site = temporaryDirectory();
    await run(site, `NODE_ENV=production npm install --allow-git=root git+file://${clone}`);
    await expectToStoreSession(path.join(site, 'node_modules/.bin/kask'));
  });

  it('is refused with --global, where npm 11 would leave a link to a removed clone', async () => {
    const install = `npm install --global --prefix . --allow-git=root git+file://${clone}`;
    await expect(run(temporaryDirectory(), install)).rejects.toThrow(
      'cannot install a git URL with --global',
    );
  });
});

describe('a package', () => {
  it('of an unbuilt clone installs a kask that stores a session, as in ways-to-start.md', async () => {
    const [clone, prefix] = [newClone(), temporaryDirectory()];
    runInClone(clone, 'npm ci');
    await run(clone, `${GLOBAL_INSTALL} --prefix ${prefix}`);
    rmSync(clone, { recursive: true });
    await expectToStoreSession(path.join(prefix, 'bin/kask'));
  });

  it.each([
    ['npm pack', '.', 'dist/main.js'],
    ['npm pack ./clients/typescript', 'clients/typescript', 'dist/kask-client.js'],
    ['cd clients/typescript && npm pack', 'clients/typescript', 'dist/kask-client.js'],
  ])('of `%s` has a new build instead of a stale one', (command, folder, program) => {
    const clone = newClone();
    mkdirSync(path.join(clone, folder, 'dist'));
    writeFileSync(path.join(clone, folder, 'dist/stale.js'), '');
    const [{ files }] = JSON.parse(runInClone(clone, `npm ci && ${command} --dry-run --json`)) as [
      { files: { path: string }[] },
    ];
    const paths = files.map((file) => file.path);
    expect([paths.includes(program), paths.includes('dist/stale.js')]).toEqual([true, false]);
  });

  it('of a clone without node_modules has its program, also in a dry run', async () => {
    const packed = await run(newClone(), 'npm pack --dry-run --json ./clients/typescript');
    expect(packed).toContain('"dist/kask-client.js"');
  });

  it('that npm was told not to build has a command that says so', async () => {
    const script =
      'npm pack --ignore-scripts && tar -xf kask-*.tgz && cd package && $(npm pkg get bin.kask | xargs)';
    await expect(run(newClone(), script)).rejects.toThrow('npm has not built Kask');
  });
});

describe('an install in the checkout', () => {
  it('builds nothing', async () => {
    const clone = newClone();
    await run(clone, 'npm ci --dry-run');
    expect(['dist', 'node_modules'].filter((name) => existsSync(path.join(clone, name)))).toEqual([]);
  });

  it('stops at a new dependency with an install script', async () => {
    const project = temporaryDirectory();
    const manifest = { name: 'new', version: '1.0.0', scripts: { postinstall: 'touch ../../ran' } };
    mkdirSync(path.join(project, 'package'));
    writeFileSync(path.join(project, 'package/package.json'), JSON.stringify(manifest));
    await run(project, `cp ${REPOSITORY}/.npmrc . && echo {} > package.json && tar -czf new.tgz package`);
    await expect(run(project, 'npm install ./new.tgz')).rejects.toThrow('ESTRICTALLOWSCRIPTS');
    expect(existsSync(path.join(project, 'ran'))).toBe(false);
  });
});
