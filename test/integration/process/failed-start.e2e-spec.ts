import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { REPOSITORY } from '../../harness/repository.js';
import { EmbeddedStore } from '../../harness/storage/embedded-store.js';

const store = EmbeddedStore.forEachTest();

/** Starts the service with a statement as the `onModuleInit` of its root module. */
function spawnWith(statement: string) {
  const file = path.join(store.directory, 'bug.mjs');
  writeFileSync(
    file,
    `import { AppModule } from '${pathToFileURL(REPOSITORY).href}/dist/app.module.js';
    AppModule.prototype.onModuleInit = async function () { ${statement} };`,
  );
  return store.spawn({}, { env: { NODE_OPTIONS: `--import=${file}` } });
}

describe('a failed start', () => {
  it.each([
    ['a TypeError', 'this.missing.property', 'TypeError: Cannot read'],
    ['a plain Error', 'throw new Error("wrong")', 'Error: wrong'],
    ['an error with a code', 'Buffer.alloc(-1)', 'RangeError'],
  ])('prints the stack trace of %s', async (_, statement, message) => {
    const kask = spawnWith(statement);
    expect(await kask.exited).toBe(70);
    expect(kask.stderr).toContain(`kask: ${message}`);
    expect(kask.stderr).toMatch(/at .*onModuleInit .*bug\.mjs:2:/);
  });

  it('prints no cause or property of an error, which may contain a session key', async () => {
    const kask = spawnWith(
      'throw Object.assign(new Error("wrong", { cause: new Error("secret-key") }), { query: "secret-key" })',
    );
    expect(await kask.exited).toBe(70);
    expect(kask.stderr).toContain('wrong');
    expect(kask.stdout + kask.stderr).not.toContain('secret-key');
  });

  it.each([
    ['default_ttl', { default_ttl: 'long' }, 78],
    ['EADDRNOTAVAIL', { listen_address: '203.0.113.1' }, 70],
    ['not a socket', { listen_socket: '/dev/null', listen_address: undefined, listen_port: undefined }, 70],
  ])('prints no stack trace for a mistake in the configuration: %s', async (message, settings, exitCode) => {
    const kask = store.spawn(settings);
    expect(await kask.exited).toBe(exitCode);
    expect(kask.stderr).toContain(message);
    expect(kask.stdout + kask.stderr).not.toContain('    at ');
  });

  it.each([
    ['EADDRNOTAVAIL', { listen_address: '203.0.113.1' }],
    ['default_ttl', { default_ttl: 'long' }],
    ['log_level', { log_level: 'loud' }],
  ])('is in the JSON log and in syslog: %s', async (reason, settings) => {
    const daemon = createSocket('udp4').unref();
    await once(daemon.bind(0, '127.0.0.1'), 'listening');
    const received = once(daemon, 'message');
    const syslog = { address: `udp://127.0.0.1:${daemon.address().port}` };
    const kask = store.spawn({ log: { syslog }, log_level: 'fatal', ...settings });
    await kask.exited;
    expect(kask.logs()).toMatchObject([
      { level: 'FATAL', msg: 'start failed', reason: expect.stringContaining(reason) as string },
    ]);
    expect(String((await received)[0])).toContain(kask.stdout.trim());
    daemon.close();
  });

  it.each([
    ['the address of syslog is invalid', { log: { syslog: { address: 'nowhere' } } }, []],
    ['the configuration file is missing', {}, ['--config', 'missing.yaml']],
  ])('is in the JSON log if %s', async (_, settings, args) => {
    const kask = store.spawn(settings, { args });
    expect(await kask.exited).toBe(78);
    expect(kask.logs()).toMatchObject([{ level: 'FATAL', msg: 'start failed', appname: 'kask' }]);
  });
});
