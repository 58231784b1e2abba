import { symlinkSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readable } from '../../../scripts/readable-log.js';
import { freePort } from '../../harness/system/free-ports.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const MAIN = path.join(REPOSITORY, 'dist/main.js');

let directory: string;
beforeEach(() => (directory = temporaryDirectory()));

describe('the service', () => {
  const embedded = () => ({ storage: 'embedded', embedded: { path: path.join(directory, 'data') } });
  const cassandra = () => ({ storage: 'cassandra', cassandra: { hosts: ['sessionstore.invalid'] } });

  const byNode = () => [process.execPath, MAIN];
  const byLink = () => (symlinkSync(MAIN, `${directory}/kask`), [`${directory}/kask`]);

  it.each([
    ['through a link, as npm installs it', [], embedded, byLink],
    ['by node', ['cassandra-driver'], cassandra, byNode],
  ])(
    'starts %s, and loads of the stores only %j, and no SDK for traces',
    async (_, needed, settings, command) => {
      // A debugger that connects learns of every script that has been loaded.
      const script = `import { Session } from 'node:inspector';
      process.on('exit', () => {
        const session = new Session();
        const packages = new Set();
        session.on('Debugger.scriptParsed', ({ params: { url } }) =>
          packages.add(/.*node_modules.((?:@[^/]+.)?[^/]+)/.exec(url)?.[1]));
        session.connect();
        session.post('Debugger.enable');
        session.disconnect();
        console.error([...packages].join(' '));
      });`;
      const program = (file: string) => [...command(), '--config', file];
      const kask = await KaskProcess.start(settings(), { program, env: { NODE_OPTIONS: importOf(script) } });
      expect(await kask.stop()).toBe(0);
      const packages = kask.stderr.split(/\s/);
      expect(packages.filter((name) => /^(lmdb$|cassandra-driver|@opentelemetry\/sdk)/.test(name))).toEqual(
        needed,
      );
    },
  );

  it('has source maps for stack traces', async () => {
    const script = `import { Server } from 'node:net';
      const { listen } = Server.prototype;
      Server.prototype.listen = function (...args) {
        console.error(new Error('here').stack);
        return listen.apply(this, args);
      };`;
    const NODE_OPTIONS = importOf(script);
    const kask = await KaskProcess.start(embedded(), { env: { NODE_OPTIONS } });
    await kask.stop();
    expect(kask.stderr).toMatch(/src\/application\.ts:\d+/);
  });

  it('keeps serving after SIGHUP', async () => {
    const kask = await KaskProcess.start(embedded());
    kask.signal('SIGHUP');
    await kask.waitForLog(({ msg }) => msg.startsWith('SIGHUP ignored'));
    expect((await fetch(`${kask.origin}/healthz/ready`)).status).toBe(200);
    expect(await kask.stop()).toBe(0);
  });

  it.each([
    ['opens no debugger after SIGUSR1', '--inspect-port=0', false],
    ['opens the debugger with --inspect', '--inspect=0', true],
  ])('%s', async (_, NODE_OPTIONS, isOpen) => {
    const kask = await KaskProcess.start(embedded(), { env: { NODE_OPTIONS } });
    kask.signal('SIGUSR1');
    expect((await fetch(`${kask.origin}/healthz/ready`)).status).toBe(200);
    expect(await kask.stop()).toBe(0);
    expect(kask.stderr.includes('Debugger listening')).toBe(isOpen);
  });

  it('survives requests to the management port as soon as it is open', async () => {
    const listen_port = await freePort();
    const management = { listen_address: '127.0.0.1', listen_port };
    const starting = KaskProcess.start({ ...cassandra(), management });
    const probe = () => fetch(`http://127.0.0.1:${listen_port}/healthz/live`).catch(() => undefined);
    while (!(await probe()) && (await Promise.race([starting.then(() => 'up'), sleep(1)])) !== 'up');
    const kask = await starting;
    expect((await probe())?.status).toBe(200);
    await kask.stop();
  });
});

it.each([
  ['true', '/docs'],
  ['false', '/healthz'],
])(
  'npm start prints a URL that works, or JSON if the output is redirected (docs_page: %s)',
  async (KASK_DOCS_PAGE, page) => {
    const program = () => [process.execPath, '--import', 'tsx', 'scripts/start.ts', MAIN];
    const env = { KASK_DOCS_PAGE, KASK_LISTEN_PORT: '0', KASK_EMBEDDED_PATH: path.join(directory, 'data') };
    const kask = await KaskProcess.start({}, { program, cwd: REPOSITORY, env });
    const value = kask.stdout.split('\n').map(readable).join('');
    const { origin } = kask;
    expect(value).toContain(
      `Kask listens on ${new URL(origin).host}. Open ${origin}${page} to try it. Ctrl-C stops it.`,
    );
    expect((await fetch(/http:\S+/.exec(value)![0])).status).toBe(200);
    expect(await kask.stop()).toBe(0);
    expect(kask.logs().map(({ level }) => level)).toEqual(['WARNING', 'INFO', 'INFO']);
  },
);

/** Returns the option of Node.js that runs a module before the service. */
function importOf(script: string): string {
  return `--import=data:text/javascript,${encodeURIComponent(script)}`;
}
