import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { readable } from '../../scripts/readable-log.js';
import { freePorts } from '../harness/free-ports.js';
import { KaskProcess } from '../harness/kask.js';
import { REPOSITORY } from '../harness/repository.js';

const MAIN = path.join(REPOSITORY, 'dist/main.js');

let directory: string;
beforeEach(() => (directory = mkdtempSync(path.join(tmpdir(), 'kask-start-'))));
afterEach(() => rmSync(directory, { recursive: true, force: true }));

describe('the service', () => {
  const embedded = () => ({ storage: 'embedded', embedded: { path: path.join(directory, 'data') } });
  const cassandra = () => ({ storage: 'cassandra', cassandra: { hosts: ['sessionstore.invalid'] } });

  it.each([
    ['embedded', embedded, 'lmdb', 'cassandra-driver'],
    ['cassandra', cassandra, 'cassandra-driver', 'lmdb'],
  ])(
    'loads only the store that it needs, and no SDK for traces, with storage: %s',
    async (_, settings, needed, other) => {
      const coverage = path.join(directory, 'coverage');
      const kask = await KaskProcess.start(settings(), { env: { NODE_V8_COVERAGE: coverage } });
      await kask.stop();
      const packages = packagesIn(coverage);
      expect(packages).toContain(needed);
      expect(packages.filter((name) => name === other || name.startsWith('@opentelemetry/sdk'))).toEqual([]);
    },
  );

  it.each([
    ['by node', () => [process.execPath, MAIN]],
    [
      'through a link, as npm installs it',
      () => (symlinkSync(MAIN, `${directory}/kask`), [`${directory}/kask`]),
    ],
  ])('starts %s', async (_, command) => {
    const program = (file: string) => [...command(), '--config', file];
    const kask = await KaskProcess.start(embedded(), { program });
    expect((await fetch(kask.url('key'), { method: 'POST', body: 'value' })).status).toBe(201);
    expect(await kask.stop()).toBe(0);
  });

  it('has source maps for stack traces', async () => {
    const script = `import { Server } from 'node:net';
      const { listen } = Server.prototype;
      Server.prototype.listen = function (...args) {
        console.error(new Error('here').stack);
        return listen.apply(this, args);
      };`;
    const NODE_OPTIONS = `--enable-source-maps ${importOf(script)}`;
    const kask = await KaskProcess.start(embedded(), { env: { NODE_OPTIONS } });
    await kask.stop();
    expect(kask.stderr).toMatch(/src\/commands\/serve\.ts:\d+/);
  });

  it('survives requests to the management port as soon as it is open', async () => {
    const [listen_port] = await freePorts(1);
    const management = { listen_address: '127.0.0.1', listen_port };
    const starting = KaskProcess.start({ ...cassandra(), management });
    const probe = () => fetch(`http://127.0.0.1:${listen_port}/healthz/live`).catch(() => undefined);
    while (!(await probe()) && (await Promise.race([starting.then(() => 'up'), sleep(1)])) !== 'up');
    const kask = await starting;
    expect((await probe())?.status).toBe(200);
    await kask.stop();
  });
});

it('npm start prints the address and how to stop, or JSON if the output is redirected', async () => {
  const program = () => [process.execPath, '--import', 'tsx', 'scripts/start.ts'];
  const env = { KASK_LISTEN_PORT: '0', KASK_EMBEDDED_PATH: path.join(directory, 'data') };
  const kask = await KaskProcess.start({}, { program, cwd: REPOSITORY, env });
  const { value } = await readable(Readable.from(kask.stdout.split('\n'))).next();
  const { origin } = kask;
  expect(value).toContain(`Kask listens on ${origin}. Try it at ${origin}/docs. Ctrl-C stops it.`);
  expect(await kask.stop()).toBe(0);
  expect(kask.logs().map(({ level }) => level)).toEqual(['WARNING', 'INFO', 'INFO']);
});

/** Returns the option of Node.js that runs a module before the service. */
function importOf(script: string): string {
  return `--import=data:text/javascript,${encodeURIComponent(script)}`;
}

/** Reads the reports that Node.js writes with `NODE_V8_COVERAGE`. */
function packagesIn(coverage: string): string[] {
  const reports = readdirSync(coverage).map((name) => readFileSync(path.join(coverage, name), 'utf8'));
  const scripts = reports.flatMap((report) => (JSON.parse(report) as { result: { url: string }[] }).result);
  return scripts.flatMap(({ url }) => /.*\bnode_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(url)?.[1] ?? []);
}
