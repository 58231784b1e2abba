import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { readable } from '../../scripts/readable-log.js';
import { freePorts } from '../harness/free-ports.js';
import { KaskProcess } from '../harness/kask.js';
import { REPOSITORY } from '../harness/repository.js';

/** Each of them would take a tenth of the start time or more, or of the memory. */
const UNWANTED = ['ajv', 'libphonenumber-js', 'validator'];

let directory: string;
beforeEach(() => (directory = mkdtempSync(path.join(tmpdir(), 'kask-start-'))));
afterEach(() => rmSync(directory, { recursive: true, force: true }));

describe('the service', () => {
  const embedded = () => ({ storage: 'embedded', embedded: { path: path.join(directory, 'data') } });
  const cassandra = () => ({ storage: 'cassandra', cassandra: { hosts: ['sessionstore.invalid'] } });

  it.each([
    ['embedded', embedded, 'lmdb', 'cassandra-driver'],
    ['cassandra', cassandra, 'cassandra-driver', 'lmdb'],
  ])('loads only the packages that it needs with storage: %s', async (_, settings, needed, other) => {
    const coverage = path.join(directory, 'coverage');
    const kask = await KaskProcess.start(settings(), { env: { NODE_V8_COVERAGE: coverage } });
    await kask.stop();
    const packages = packagesIn(coverage);
    expect(packages).toEqual(expect.arrayContaining([needed, 'class-validator']));
    expect(packages.filter((name) => [other, ...UNWANTED].includes(name))).toEqual([]);
  });

  it('does not load the WebSocket client of Node.js', async () => {
    const script = "process.on('exit', () => console.error(process.moduleLoadList.join()))";
    const NODE_OPTIONS = importOf(script);
    const kask = await KaskProcess.start(embedded(), { env: { NODE_OPTIONS } });
    await kask.stop();
    expect(kask.stderr).toContain('NativeModule http');
    expect(kask.stderr).not.toContain('undici');
  });

  it.each([
    ['embedded', embedded],
    ['cassandra', cassandra],
  ])('starts without WebAssembly with storage: %s', async (_, settings) => {
    const script = `const original = WebAssembly;
      Object.defineProperty(globalThis, 'WebAssembly', { get: () => (console.error(new Error('used')), original) });`;
    const kask = await KaskProcess.start(settings(), { env: { NODE_OPTIONS: importOf(script) } });
    await kask.stop();
    expect(kask.stderr).toBe('');
  });

  it('runs with the Node.js flags of its first line', async () => {
    const main = readFileSync(path.join(REPOSITORY, 'dist/main.js'), 'utf8');
    const flags = /^#!.* node (--.+)/.exec(main)?.[1]?.split(' ') ?? ['no flags'];
    const kask = await KaskProcess.start(embedded());
    const [, ...args] = readFileSync(`/proc/${kask.pid}/cmdline`, 'utf8').split('\0');
    expect(args.slice(0, flags.length)).toEqual(flags);
    await kask.stop();
  });

  it('starts from the code cache of the build', async () => {
    const script = `import { Script } from 'node:vm';
      const { runInThisContext } = Script.prototype;
      Script.prototype.runInThisContext = function () {
        console.error('rejected:', this.cachedDataRejected);
        return runInThisContext.call(this);
      };`;
    // The chart sets the size of the heap. Node.js 20 would reject the cache then, but the image has version 26.
    const heap = /^v2[46]\./.test(process.version) ? '--max-old-space-size=200' : '';
    const NODE_OPTIONS = `${heap} ${importOf(script)}`;
    const kask = await KaskProcess.start(embedded(), { env: { NODE_OPTIONS } });
    await kask.stop();
    expect(kask.stderr).toBe('rejected: false\n');
  });

  it('has a bundle that V8 can store with one byte for each character', () => {
    const bundle = readFileSync(path.join(REPOSITORY, 'dist/kask.cjs'), 'utf8');
    expect(bundle.match(/.{0,40}[\u0080-\uffff]/)?.[0]).toBeUndefined();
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

interface CoverageReport {
  result: { url: string; functions: { functionName: string; ranges: { count: number }[] }[] }[];
}

/** Reads the reports that Node.js writes with `NODE_V8_COVERAGE`. In the build, each module of a package is a function named after it. */
function packagesIn(coverage: string): string[] {
  const reports = readdirSync(coverage).map((name) => readFileSync(path.join(coverage, name), 'utf8'));
  const scripts = reports.flatMap((report) => (JSON.parse(report) as CoverageReport).result);
  const modules = scripts.flatMap(({ url, functions }) => [
    url,
    ...functions.filter(({ ranges }) => ranges[0]?.count).map(({ functionName }) => functionName),
  ]);
  return modules.flatMap((name) => /.*\bnode_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(name)?.[1] ?? []);
}
