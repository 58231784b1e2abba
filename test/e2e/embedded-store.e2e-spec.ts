import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { open } from 'lmdb';
import { EmbeddedStore, get, outcome, put } from '../harness/embedded-store.js';
import type { KaskProcess } from '../harness/kask.js';

const CANNOT_START = 70;
const MISCONFIGURED = 78;

describe('the embedded store', () => {
  const store = EmbeddedStore.forEachTest();

  describe('durability', () => {
    it('keeps a large value with a long key after kill -9', async () => {
      const key = '\u{1F511}'.repeat(256);
      const value = Buffer.alloc(8 * 1024 * 1024, 'all of it ');
      const kask = await store.start();
      expect(await put(kask, key, value)).toBe(201);
      await kask.kill();
      expect((await get(await store.start(), key))?.equals(value)).toBe(true);
    });

    it('creates files that only their owner can read', async () => {
      const data = path.join(store.directory, 'data');
      await store.start({ embedded: { path: data } });
      const modes = ['.', ...readdirSync(data)].map((name) => statSync(path.join(data, name)).mode & 0o777);
      expect(modes).toEqual([0o700, 0o600, 0o600]);
    });
  });

  describe('a second process', () => {
    it('exits with one line on standard error, and the first one continues', async () => {
      const first = await store.start();
      expect(await put(first, 'key', 'before')).toBe(201);
      const second = store.spawn();
      expect(await outcome(second)).toBe(CANNOT_START);
      expect(second.stderr).toMatch(
        new RegExp(
          `^kask: the embedded store in ${store.directory} is in use by process ${first.pid}\\b.*\\n$`,
        ),
      );
      expect(second.logs().map(({ level }) => level)).toEqual(['WARNING']);
      expect(await put(first, 'key', 'after')).toBe(201);
      await first.kill();
      expect(String(await get(await store.start(), 'key'))).toBe('after');
    });

    it.each([1, 2, 3])('exits if both start at the same time: attempt %i', async () => {
      const both = [store.spawn(), store.spawn()];
      const outcomes = await Promise.all(both.map(outcome));
      expect(outcomes.sort()).toEqual([CANNOT_START, 'listens']);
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

  describe('embedded.path', () => {
    const refused = async (kask: KaskProcess): Promise<string> => {
      expect(await outcome(kask)).toBe(CANNOT_START);
      expect(kask.logs().map(({ level }) => level)).toEqual(['WARNING']);
      expect(kask.stderr).toMatch(
        /^kask: the embedded store in .*\(embedded\.path has to name a directory .*\)\n$/,
      );
      return kask.stderr;
    };

    it.each(['/dev/null', '/proc/kask', '/sys/kask'])(
      'is an invalid setting if it is %s',
      async (unusable) => {
        const kask = store.spawn({ embedded: { path: unusable } });
        expect(await outcome(kask)).toBe(MISCONFIGURED);
        expect(kask.stderr).toContain(`  embedded.path is "${unusable}", which `);
      },
    );

    it.each([
      ['text', Buffer.from('not a database')],
      ['zeros', Buffer.alloc(8_192)],
    ])('is refused if its data.mdb consists of %s', async (_, content) => {
      const file = path.join(store.directory, 'data.mdb');
      writeFileSync(file, content);
      expect(await refused(store.spawn())).toContain('its data.mdb is not a file of this store');
      expect(readFileSync(file).equals(content)).toBe(true);
    });

    it('is refused if its lock.mdb cannot be opened', async () => {
      mkdirSync(path.join(store.directory, 'lock.mdb'));
      expect(await refused(store.spawn())).toContain('EISDIR');
    });

    it.each(['2', '4'])('is refused if its file has the format of another version: %s', async (format) => {
      const other = open<Buffer, Buffer>({
        path: store.directory,
        noSubdir: false,
        keyEncoding: 'binary',
        encoding: 'binary',
      });
      await other.put(Buffer.from('format'), Buffer.from(format));
      await other.close();
      expect(await refused(store.spawn())).toContain(
        `has format ${format}, and this version of the service reads format 3`,
      );
    });

    it('may contain a dot', async () => {
      const kask = await store.start({ embedded: { path: path.join(store.directory, 'sessions.d') } });
      expect(await put(kask, 'key', 'value')).toBe(201);
    });
  });
});
