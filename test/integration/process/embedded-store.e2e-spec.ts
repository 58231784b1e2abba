import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { Application } from '../../harness/service/application.js';
import { EmbeddedStore, get, outcome, put } from '../../harness/storage/embedded-store.js';
import { REPOSITORY } from '../../harness/repository.js';

const CANNOT_START = 70;
const MISCONFIGURED = 78;

describe('the embedded store', () => {
  const store = EmbeddedStore.forEachTest();
  afterEach(() => Application.stopRunning());

  it('keeps a large value with a long key after kill -9', async () => {
    const key = '\u{1F511}'.repeat(256);
    const value = Buffer.alloc(8 * 1024 * 1024, 'all of it ');
    const kask = await store.start();
    expect(await put(kask, key, value)).toBe(201);
    await kask.kill();
    expect((await get(await Application.start(store.settings), key))?.equals(value)).toBe(true);
  });

  it.each([
    ['in a change', 'write(exit)'],
    ['while a commit begins', 'write(() => undefined); setImmediate(() => setImmediate(exit))'],
    ['before a commit', 'write(() => undefined); setImmediate(exit)'],
  ])('lets the process exit %s', async (_, statements) => {
    const script = `import { StoreFile } from './dist/modules/storage/embedded/store-file.js';
      import { WriteQueue } from './dist/modules/storage/embedded/write-queue.js';
      const queue = new WriteQueue(new StoreFile(process.argv[1]));
      const write = (change) => queue.write(change);
      const exit = () => process.exit(42);
      ${statements}`;
    const args = ['--input-type=module', '--eval', script, store.directory];
    const child = spawn(process.execPath, args, { cwd: REPOSITORY, timeout: 30_000, killSignal: 'SIGKILL' });
    expect(await once(child, 'exit')).toEqual([42, null]);
  });

  describe('the check of its file', () => {
    const PAGE_BYTES = 4_096;
    const file = () => path.join(store.directory, 'data.mdb');
    const faultLine = () => new RegExp(`${file()}:? is damaged .*move the file away.*embedded-store.md#`);

    async function doctor(): Promise<{ status: number | null; stdout: string }> {
      const command = store.spawn({}, { args: ['doctor'] });
      return { status: await command.exited, stdout: command.stdout };
    }

    /** Stores sessions, changes the file, and returns its new content. */
    async function damage(change: (content: Buffer) => Buffer): Promise<Buffer> {
      const kask = await Application.start(store.settings);
      await Promise.all(Array.from({ length: 100 }, (_, i) => put(kask, `key${i}`, Buffer.alloc(500))));
      await put(kask, 'key90', 'the last value');
      await kask.stop();
      const content = change(readFileSync(file()));
      writeFileSync(file(), content);
      return content;
    }

    it('creates no store, and does not disturb a running service', async () => {
      const stdout = expect.stringContaining(`warn  ${file()}: does not exist`) as string;
      expect(await doctor()).toEqual({ status: 0, stdout });
      expect(readdirSync(store.directory)).toEqual([]);
      const kask = await Application.start(store.settings);
      expect(await put(kask, 'key', 'value')).toBe(201);
      expect((await doctor()).stdout).toContain(`${file()}: all rows can be read`);
      expect(await put(kask, 'key', 'value')).toBe(201);
    });

    it('finds a zeroed page, and leaves the file as it is', async () => {
      const content = await damage((bytes) => {
        const start = Math.floor(bytes.indexOf('the last value') / PAGE_BYTES) * PAGE_BYTES;
        return bytes.fill(0, start, start + PAGE_BYTES);
      });
      const { status, stdout } = await doctor();
      expect(stdout).toMatch(faultLine());
      expect(status).toBe(1);
      expect(readFileSync(file()).equals(content)).toBe(true);
    });

    it.each([1, 10])('refuses to start with a file that is cut to %i pages', async (pages) => {
      const content = await damage((bytes) => bytes.subarray(0, pages * PAGE_BYTES));
      const kask = store.spawn();
      expect(await outcome(kask)).toBe(CANNOT_START);
      expect(kask.stderr).toMatch(faultLine());
      expect((await doctor()).stdout).toMatch(faultLine());
      expect(readFileSync(file()).equals(content)).toBe(true);
    });
  });

  describe('a second process', () => {
    it('exits with one line on standard error, and the first one continues', async () => {
      const first = await Application.start(store.settings);
      expect(await put(first, 'key', 'before')).toBe(201);
      const second = store.spawn();
      expect(await outcome(second)).toBe(CANNOT_START);
      expect(second.stderr).toMatch(
        new RegExp(
          `^kask: the embedded store in ${store.directory} is in use by process ${process.pid}\\b.*\\n$`,
        ),
      );
      expect(second.logs().map(({ level }) => level)).toEqual(['WARNING', 'FATAL']);
      expect(await put(first, 'key', 'after')).toBe(201);
      expect(String(await get(await Application.start(store.settings), 'key'))).toBe('after');
    });

    it.each([1, 2, 3])('is refused if both open the file at the same time: attempt %i', async () => {
      // Both wait for a message, so that the time that they take to start does not decide.
      const script = `import { openEnvironment } from './dist/modules/storage/embedded/environment.js';
        process.on('message', (directory) => {
          try {
            globalThis.environment = openEnvironment(directory);
            process.send('open');
          } catch (error) {
            process.send(/is in use/.exec(error.message)?.[0] ?? error.message);
          }
        }).send('ready');`;
      const both = [1, 2].map(() =>
        spawn(process.execPath, ['--input-type=module', '--eval', script], {
          cwd: REPOSITORY,
          stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
        }),
      );
      const messages = () => Promise.all(both.map((child) => once(child, 'message')));
      await messages();
      for (const child of both) child.send(store.directory);
      const outcomes = await messages();
      for (const child of both) child.kill();
      expect(outcomes.map(([message]) => message as string).sort()).toEqual(['is in use', 'open']);
    });
  });

  describe('a limit of the address space', () => {
    const limitedTo = (gibibytes: number) => [
      'sh',
      '-c',
      `ulimit -v ${gibibytes * 1024 ** 2}; exec "$@"`,
      'sh',
    ];

    it.each([[[]], [['--check-config']]])('is refused at 64 GiB, with the arguments %j', async (args) => {
      const kask = store.spawn({}, { under: limitedTo(64), args });
      expect(await outcome(kask)).toBe(MISCONFIGURED);
      expect(kask.stderr).toContain('ulimit -v');
    });

    it('may be 128 GiB', async () => {
      expect(await put(await store.start({}, { under: limitedTo(128) }), 'key', 'value')).toBe(201);
    });
  });
});
