import { readdirSync } from 'node:fs';
import path from 'node:path';
import { Application } from '../../harness/service/application.js';
import { EmbeddedStore, get, put } from '../../harness/storage/embedded-store.js';

const NAMESPACES = { echo: { base_uri: '/echoseen/v1/', table: 'echo' }, locks: { keys: ['*:lock'] } };

describe('kask namespace', () => {
  const store = EmbeddedStore.forEachTest();
  const start = () => Application.start({ ...store.settings, namespaces: NAMESPACES });
  afterEach(() => Application.stopRunning());

  async function run(...args: string[]): Promise<{ status: number | null; output: string }> {
    const command = store.spawn({ namespaces: NAMESPACES }, { args: ['namespace', ...args] });
    return { status: await command.exited, output: command.stdout + command.stderr };
  }

  /** Stores 300 sessions of `echo` and one of `other`, and stops the service. */
  async function storeSessions(): Promise<void> {
    const kask = await start();
    const echo = Array.from({ length: 300 }, (_, i) =>
      fetch(`${kask.origin}/echoseen/v1/${i}`, { method: 'PUT', body: 'seen' }),
    );
    expect((await Promise.all(echo)).every(({ status }) => status === 201)).toBe(true);
    expect(await put(kask, '1', 'a session')).toBe(201);
    await kask.stop();
  }

  /** Starts the service, and returns the statuses of a session of `echo` and one of `other`. */
  async function statuses(): Promise<number[]> {
    const kask = await start();
    const urls = [`${kask.origin}/echoseen/v1/1`, kask.url('1')];
    const answers = await Promise.all(urls.map((url) => fetch(url)));
    await kask.stop();
    return answers.map(({ status }) => status);
  }

  it('empties a namespace in the file of a stopped service, and no other', async () => {
    await storeSessions();
    expect(await run('empty', 'echo', '--yes')).toEqual({
      status: 0,
      output:
        'This ends all sessions of echo:\n' +
        `  kask.echo: 300 sessions in ${store.directory}\n` +
        'ok    kask.echo: has no sessions any more\n',
    });
    expect(await statuses()).toEqual([404, 200]);
  });

  it('empties several namespaces that share a table', async () => {
    await storeSessions();
    expect(await run('empty', 'other', '--yes')).toMatchObject({
      status: 1,
      output: expect.stringMatching(/^fail {2}cassandra\.table: .*namespaces\.locks\.table.*\n$/),
    });
    expect(await run('empty', 'locks', 'other', '--yes')).toMatchObject({ status: 0 });
    expect(await statuses()).toEqual([200, 404]);
  });

  it('reports in one line that it changes nothing while the service is running', async () => {
    const kask = await start();
    await put(kask, '1', 'a session');
    const { status, output } = await run('empty', 'locks', 'other', '--yes');
    expect(status).toBe(69);
    expect(output).toMatch(
      /^fail {2}storage: .* is in use by another process .* while the service is stopped\n$/,
    );
    expect(String(await get(kask, '1'))).toBe('a session');
  });

  it.each(['.', 'data'])(
    'refuses to empty a store that does not exist in %s, and creates none',
    async (at) => {
      const directory = path.join(store.directory, at);
      const embedded = { path: at };
      const command = store.spawn(
        { embedded },
        { args: ['namespace', 'empty', 'other', '--yes'], cwd: store.directory },
      );
      expect([await command.exited, command.stdout]).toEqual([64, '']);
      expect(command.stderr).toContain(`there is no embedded store in ${directory}: `);
      expect(readdirSync(store.directory)).toEqual([]);
    },
  );

  it.each([
    [['empty'], "'namespace empty' needs the name of a namespace: echo, locks, and other"],
    [['empty', 'ecko', '--yes'], "'ecko' is not one of the namespaces echo, locks, and other"],
    [['empty', 'echo'], "'namespace empty' needs --yes, because its standard input is not a terminal"],
  ])('exits with 64 for %j', async (args, message) => {
    expect(await run(...args)).toEqual({ status: 64, output: `kask: ${message}\n` });
  });

  it('lists each namespace', async () => {
    expect(await run('list')).toEqual({
      status: 0,
      output:
        'NAMESPACE  PATH           TABLE        TTL\n' +
        'echo       /echoseen/v1/  kask.echo    86,400 s\n' +
        'locks      /sessions/v1/  kask.values  86,400 s\n' +
        'other      /sessions/v1/  kask.values  86,400 s\n',
    });
  });
});
