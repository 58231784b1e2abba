import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { metric } from '../../harness/monitoring/metrics.js';
import { REPOSITORY } from '../../harness/repository.js';
import { fillLmdbStore, keyOf, valueOf } from '../../harness/storage/embedded-file.js';
import { EmbeddedStore, get, outcome, remove } from '../../harness/storage/embedded-store.js';
import { onDiskOf, onSmallDisk } from '../../harness/system/small-disk.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const CANNOT_START = 70;
const SESSIONS = 2_000;

describe('the migration of the embedded store', () => {
  const store = EmbeddedStore.forEachTest();
  const at = (name: string) => path.join(store.directory, name);
  const original = path.join(temporaryDirectory(), 'data.mdb');
  beforeAll(() => fillLmdbStore(path.dirname(original), SESSIONS));
  beforeEach(() => copyFileSync(original, at('data.mdb')));

  async function expectAllSessions(under?: string[]): Promise<void> {
    const kask = await store.start({}, { under });
    expect(await metric(kask, 'kask_embedded_sessions')).toBe(SESSIONS);
    for (const key of [0, 999, SESSIONS - 1].map(keyOf))
      expect(String(await get(kask, key))).toBe(valueOf(key));
    expect(readdirSync(`/proc/${kask.pid}/root${store.directory}`)).not.toContain('data.mdb');
    await kask.kill();
  }

  async function expectRefusal(reason: string, under?: string[]): Promise<void> {
    const kask = store.spawn({}, { under });
    expect([await outcome(kask), kask.stderr]).toEqual([CANNOT_START, expect.stringContaining(reason)]);
  }

  it.each([
    ['fsync', [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]],
    ['unlink', [1, 2, 3, 4]],
    ['pwrite64', [1, 300]],
  ])(
    'loses nothing if the process is killed at a call of %s',
    async (call, counts) => {
      for (const count of counts) {
        for (const name of readdirSync(store.directory)) rmSync(at(name));
        copyFileSync(original, at('data.mdb'));
        const inject = ['-e', `trace=${call}`, '-e', `inject=${call}:signal=KILL:when=${count}`];
        expect(await outcome(store.spawn({}, { under: ['strace', '-o', '/dev/null', ...inject] }))).toBe(
          null,
        );
        await expectAllSessions();
      }
    },
    300_000,
  );

  it('begins anew if the previous release has served between two attempts', async () => {
    // The first call ends the transaction of the copy, and the second one removes data.mdb.
    const inject = ['-e', 'trace=unlink', '-e', 'inject=unlink:signal=KILL:when=2'];
    await store.spawn({}, { under: ['strace', '-o', '/dev/null', ...inject] }).exited;
    expect(readFileSync(at('sessions.db')).includes(keyOf(1))).toBe(true);
    for (const name of ['data.mdb', 'lock.mdb']) rmSync(at(name));
    fillLmdbStore(store.directory, 1);
    const kask = await store.start();
    expect([String(await get(kask, keyOf(0))), await get(kask, keyOf(1))]).toEqual([
      valueOf(keyOf(0)),
      undefined,
    ]);
  });

  it('leaves the old file as it is on a full disk, and succeeds when there is room', async () => {
    const script = 'cp "$0" "$1" && head -c 11M /dev/zero >"$1/other" && echo && exec cat';
    const [program, ...args] = [
      ...onSmallDisk(store.directory, 16),
      'sh',
      '-c',
      script,
      original,
      store.directory,
    ];
    using disk = spawn(program, args);
    await once(disk.stdout, 'data');
    const on = (name: string) => `/proc/${disk.pid}/root${at(name)}`;
    await expectRefusal('its disk is full', onDiskOf(disk.pid!));
    expect(readFileSync(on('data.mdb')).equals(readFileSync(original))).toBe(true);
    rmSync(on('other'));
    await expectAllSessions(onDiskOf(disk.pid!));
  });

  it('waits until the previous release has stopped', async () => {
    const script = `const root = require('lmdb').open(process.argv[1], { noSubdir: false, overlappingSync: false });
      root.useReadTransaction().done();
      process.stdin.resume(), console.log();`;
    using service = spawn(process.execPath, ['--eval', script, store.directory], { cwd: REPOSITORY });
    await once(service.stdout, 'data');
    await expectRefusal('data.mdb cannot be migrated: another process uses it');
    service.kill('SIGKILL');
    await once(service, 'exit');
    await expectAllSessions();
  });

  it('lets no old file that comes back undo a logout', async () => {
    const kask = await store.start();
    expect(await remove(kask, keyOf(0))).toBe(204);
    await kask.stop();
    copyFileSync(original, at('data.mdb'));
    await expectRefusal('it has sessions.db and data.mdb');
    expect(await store.spawn({}, { args: ['doctor'] }).exited).toBe(1);
    rmSync(at('data.mdb'));
    expect(await get(await store.start(), keyOf(0))).toBeUndefined();
  });

  it.each([
    ['truncated', () => truncateSync(at('data.mdb'), 100_000)],
    ['partly zeroed', () => writeFileSync(at('data.mdb'), readFileSync(original).fill(0, 409_600, 819_200))],
    ['no store', () => writeFileSync(at('data.mdb'), 'text')],
    ['of an unknown format', () => fillLmdbStore(store.directory, 1, '4')],
  ])('keeps a file that is %s, and starts without it', async (_, change) => {
    change();
    const content = readFileSync(at('data.mdb'));
    await expectRefusal('data.mdb cannot be migrated: ');
    expect(readFileSync(at('data.mdb')).equals(content)).toBe(true);
    rmSync(at('data.mdb'));
    expect(await metric(await store.start(), 'kask_embedded_sessions')).toBe(0);
  });

  it.each([
    [['doctor'], 0],
    [['namespace', 'empty', 'other', '--yes'], 69],
  ])('is not done by %j', async (args, status) => {
    const command = store.spawn({}, { args });
    expect([await command.exited, existsSync(at('sessions.db'))]).toEqual([status, false]);
    expect(command.stdout).toContain('which only the start of the service migrates');
  });
});
