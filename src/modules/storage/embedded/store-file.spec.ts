import fs from 'node:fs';
import path from 'node:path';
import { PinoLogger } from 'nestjs-pino';
import { eventually } from '../../../../test/harness/poll.js';
import { openEmbeddedStore } from '../../../../test/harness/storage/storage-module.js';
import type { StoreClient } from '../../../../test/harness/storage/store-client.js';
import { rowOf } from '../../../../test/harness/storage/stored-sessions.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { writeLockCommit } from './commit-numbers.js';
import type { EmbeddedSessionStore } from './embedded-session.store.js';
import { EmbeddedTables } from './embedded-tables.js';
import type { OpenFiles } from './open-files.js';
import type { StoreFile } from './store-file.js';

const DAY = { ttlSeconds: 86_400 };
const VALUE = Buffer.from('value');
const UNAVAILABLE = { kind: 'unavailable' };
const OUTDATED = 'data.mdb is outdated, and would undo logouts';

describe('the embedded store and its files', () => {
  let base: string;
  let store: StoreClient<EmbeddedSessionStore>;
  let exit: jest.SpyInstance;
  let logs: string[];

  const at = (name: string) => path.join(base, name);
  const open = async () => (store = await openEmbeddedStore(at('link'), { request_timeout_ms: 60_000 }));
  const file = () => Reflect.get(store.inner, 'file') as StoreFile;
  const root = () => file().environment.root;
  const modeOf = (name: string) => fs.statSync(at(name)).mode & 0o777;
  const storedKeys = async () => {
    const keys = ['user', 'gone', 'late'];
    const sessions = await Promise.all(keys.map((key) => store.get(rowOf(key))));
    return keys.filter((_, i) => sessions[i]);
  };
  const restart = async () => {
    await store.inner.onApplicationShutdown();
    await open();
  };
  const replace = (name: string) => fs.renameSync(at(`old/${name}`), at(`data/${name}`));
  const overwrite = (name: string) =>
    fs.writeFileSync(at(`data/${name}`), fs.readFileSync(at(`old/${name}`)));
  const skipTime = (ms: number) => jest.spyOn(performance, 'now').mockReturnValue(performance.now() + ms);

  /** Changes the files when the next commit is on disk, but not yet confirmed. */
  function duringNextCommit(change: () => void): void {
    const batch = root().batch.bind(root());
    jest.spyOn(root(), 'batch').mockImplementationOnce((action) => batch(action).finally(change));
  }

  // `link` leads to the store in `data`. `old` is a copy from before the logout of `gone`.
  beforeEach(async () => {
    base = temporaryDirectory();
    logs = [];
    exit = jest.spyOn(process, 'exit').mockReturnValue(undefined as never);
    for (const level of ['warn', 'error', 'fatal'] as const)
      jest.spyOn(PinoLogger.prototype, level).mockImplementation((...[line]: unknown[]) => {
        const { msg, reason } = line as Record<string, string>;
        logs.push(`${msg}: ${reason}`);
      });
    fs.mkdirSync(at('data'));
    fs.symlinkSync(at('data'), at('link'));
    await open();
    await Promise.all(['user', 'gone'].map((key) => store.set(rowOf(key), VALUE, DAY)));
    fs.cpSync(at('data'), at('old'), { recursive: true });
    fs.chmodSync(at('old/data.mdb'), 0o644);
    await store.delete(rowOf('gone'));
  });
  afterEach(async () => {
    await store.inner.onApplicationShutdown();
    jest.restoreAllMocks();
  });

  describe.each<[string, () => void]>([
    ['data.mdb is replaced by an older copy', () => replace('data.mdb')],
    [
      'data.mdb is replaced by an equal copy',
      () => {
        fs.copyFileSync(at('data/data.mdb'), at('old/data.mdb'));
        replace('data.mdb');
      },
    ],
    [
      'data.mdb is replaced by another kind of file',
      () => {
        fs.writeFileSync(at('old/data.mdb'), 'text '.repeat(2_000));
        replace('data.mdb');
      },
    ],
    ['lock.mdb is removed', () => fs.rmSync(at('data/lock.mdb'))],
    ['lock.mdb is replaced', () => replace('lock.mdb')],
    [
      'the directory is replaced',
      () => {
        fs.rmSync(at('data'), { recursive: true });
        fs.renameSync(at('old'), at('data'));
      },
    ],
    [
      'the link to the directory is switched',
      () => {
        fs.symlinkSync(at('old'), at('next'));
        fs.renameSync(at('next'), at('link'));
      },
    ],
  ])('if %s', (_, change) => {
    it.each<[string, () => unknown]>([
      ['before a write', change],
      ['during a write', () => duringNextCommit(change)],
    ])('%s, loses no write or logout', async (_when, arrange) => {
      arrange();
      await store.set(rowOf('late'), VALUE, DAY);
      expect(logs).toEqual([expect.stringMatching(/^the embedded store has recovered: \w+\.mdb was /)]);
      await store.delete(rowOf('user'));
      expect(await storedKeys()).toEqual(['late']);
      for (const name of fs.readdirSync(at('link'))) expect(modeOf(`link/${name}`)).toBe(0o600);
      await restart();
      expect(await storedKeys()).toEqual(['late']);
      expect(exit).not.toHaveBeenCalled();
    });
  });

  describe('after data.mdb was replaced by an older copy', () => {
    beforeEach(() => replace('data.mdb'));

    it('recovers in the next probe, and keeps the other file', async () => {
      const other = fs.readFileSync(at('data/data.mdb'));
      await store.inner.probe();
      expect(fs.readdirSync(at('data')).sort()).toEqual(['data.mdb', 'data.mdb.replaced', 'lock.mdb']);
      expect(fs.readFileSync(at('data/data.mdb.replaced')).equals(other)).toBe(true);
    });

    it('recovers before it closes', async () => {
      await restart();
      expect(await storedKeys()).toEqual(['user']);
    });

    describe('on a disk without room for a copy', () => {
      let statfs: jest.SpyInstance;
      beforeEach(async () => {
        replace('lock.mdb');
        statfs = jest.spyOn(fs, 'statfsSync').mockReturnValue({ bavail: 0, frsize: 4_096 } as fs.StatsFs);
        await expect(store.delete(rowOf('user'))).rejects.toThrow(/cannot be written back: the disk .* full/);
      });

      it('serves reads, fails the probe, and applies the logout when there is room', async () => {
        expect(await storedKeys()).toEqual(['user']);
        await expect(store.inner.probe()).rejects.toMatchObject(UNAVAILABLE);
        statfs.mockRestore();
        await store.inner.probe();
        await restart();
        expect(await storedKeys()).toEqual([]);
      });

      it('logs the logout as given up, and does not start with the copy', async () => {
        await store.inner.onApplicationShutdown();
        expect(logs).toEqual(['pending deletes are given up: the service stops']);
        statfs.mockRestore();
        await expect(open()).rejects.toThrow(OUTDATED);
      });
    });
  });

  it('exits, and leaves the file alone, if a store with later commits has replaced data.mdb', async () => {
    const other = await openEmbeddedStore(at('old'));
    for (let i = 0; i < 2; i++) await other.set(rowOf('late'), VALUE, DAY);
    await other.inner.onApplicationShutdown();
    replace('data.mdb');
    await expect(store.inner.probe()).rejects.toThrow('data.mdb was replaced by a newer store');
    expect(exit.mock.calls).toEqual([[74]]);
    await restart();
    expect(await storedKeys()).toContain('late');
  });

  describe.each([
    ['data.mdb', 'data/data.mdb'],
    ['the directory', 'data'],
    ['the link to the directory', 'link'],
  ])('while %s is missing', (_, name) => {
    beforeEach(async () => {
      fs.renameSync(at(name), at('away'));
      await expect(store.delete(rowOf('user'))).rejects.toThrow('was removed or renamed');
    });

    it('fails the probe, and applies a logout when it is back', async () => {
      await expect(store.inner.probe()).rejects.toMatchObject(UNAVAILABLE);
      fs.renameSync(at('away'), at(name));
      await eventually(async () => expect(await storedKeys()).toEqual([]));
      await store.inner.probe();
      expect(exit).not.toHaveBeenCalled();
    });

    it('exits after ten seconds, and creates nothing', async () => {
      skipTime(10_001);
      await expect(store.set(rowOf('late'), VALUE, DAY)).rejects.toMatchObject(UNAVAILABLE);
      expect(exit.mock.calls).toEqual([[74]]);
      expect(logs).toEqual([expect.stringMatching(/^exiting: .* was removed or renamed$/)]);
      expect(fs.existsSync(at(name))).toBe(false);
    });
  });

  describe.each<[string, () => void, string]>([
    ['data.mdb is overwritten with an older copy', () => overwrite('data.mdb'), OUTDATED],
    ['both files are overwritten', () => ['data.mdb', 'lock.mdb'].forEach(overwrite), OUTDATED],
    ['data.mdb is emptied', () => fs.truncateSync(at('data/data.mdb')), OUTDATED],
  ])('if %s', (_, change, refusal) => {
    it.each<[string, () => Promise<unknown>]>([
      ['a read', () => (change(), store.get(rowOf('gone')))],
      ['a write', () => (change(), store.set(rowOf('late'), VALUE, DAY))],
      ['a write that is on disk', () => (duringNextCommit(change), store.set(rowOf('late'), VALUE, DAY))],
    ])('fails %s, exits, and does not start with that file', async (_what, request) => {
      await expect(request()).rejects.toThrow(/data\.mdb was .*overwritten/);
      expect(exit.mock.calls).toEqual([[74]]);
      await expect(restart()).rejects.toThrow(refusal);
    });
  });

  it('exits before a read meets the missing pages of a truncated file', async () => {
    fs.truncateSync(at('data/data.mdb'), 2 * 4_096);
    await expect(store.get(rowOf('user'))).rejects.toThrow('data.mdb was truncated');
    expect(exit.mock.calls).toEqual([[74]]);
  });

  it('exits if lock.mdb is overwritten with zeros, and starts again with all sessions', async () => {
    fs.writeFileSync(at('data/lock.mdb'), Buffer.alloc(fs.statSync(at('old/lock.mdb')).size));
    await expect(store.get(rowOf('gone'))).rejects.toThrow('lock.mdb was overwritten');
    expect(exit.mock.calls).toEqual([[74]]);
    await restart();
    expect(await storedKeys()).toEqual(['user']);
  });

  describe('if a process that opens the store puts the number of an earlier commit into lock.mdb', () => {
    function setBack(): void {
      const { lock, lastCommit } = Reflect.get(file(), 'files') as OpenFiles;
      writeLockCommit(lock.descriptor, lastCommit - 1);
      root().resetReadTxn();
    }

    it('undoes no logout in a read or a write', async () => {
      setBack();
      expect(await storedKeys()).toEqual(['user']);
      setBack();
      await store.set(rowOf('late'), VALUE, DAY);
      await restart();
      expect(await storedKeys()).toEqual(['user', 'late']);
    });

    it('confirms no commit that has started from that number, and refuses the file', async () => {
      const batch = root().batch.bind(root());
      jest.spyOn(root(), 'batch').mockImplementationOnce((action) => (setBack(), batch(action)));
      await expect(store.set(rowOf('late'), VALUE, DAY)).rejects.toThrow('overwritten during a commit');
      await expect(restart()).rejects.toThrow(OUTDATED);
    });
  });

  describe('while it is stopped', () => {
    beforeEach(() => store.inner.onApplicationShutdown());

    it('refuses an older copy until lock.mdb is removed, and then makes it private', async () => {
      replace('data.mdb');
      for (let i = 0; i < 2; i++) await expect(open()).rejects.toThrow(OUTDATED);
      fs.rmSync(at('data/lock.mdb'));
      await open();
      expect(await storedKeys()).toEqual(['user', 'gone']);
      expect(modeOf('data/data.mdb')).toBe(0o600);
    });

    it('starts empty if data.mdb was moved away', async () => {
      fs.rmSync(at('data/data.mdb'));
      await open();
      await restart();
      expect(await storedKeys()).toEqual([]);
    });

    it('empties the table in the file that a service would open', async () => {
      const tables = new EmbeddedTables(at('link'));
      replace('data.mdb');
      await tables.empty(rowOf('user').table);
      await tables.close();
      await open();
      expect(await storedKeys()).toEqual([]);
    });
  });

  describe('is not disturbed', () => {
    afterEach(async () => {
      await store.inner.probe();
      await store.set(rowOf('late'), VALUE, DAY);
      expect(await storedKeys()).toEqual(['user', 'late']);
      expect(logs).toEqual([]);
    });

    it('by a backup tool that reads, touches and links data.mdb', () => {
      const data = at('data/data.mdb');
      fs.readFileSync(data);
      fs.utimesSync(data, 0, 0);
      fs.linkSync(data, at('hard link'));
      expect(fs.statSync(data).nlink).toBe(2);
    });

    it('by a change of the mode, which the probe undoes', async () => {
      for (const name of ['data/data.mdb', 'data/lock.mdb']) fs.chmodSync(at(name), 0o664);
      await store.inner.probe();
      expect(['data/data.mdb', 'data/lock.mdb'].map(modeOf)).toEqual([0o600, 0o600]);
    });

    it.each([[['fstatSync']], [['fstatSync', 'statSync']]] as const)(
      'by a file system that changes the inode numbers in %j',
      (calls) => {
        for (const call of calls) {
          const stat = fs[call] as (...args: unknown[]) => fs.BigIntStats;
          const renumber = (...args: unknown[]) => Object.assign(stat(...args), { ino: 1n });
          jest.spyOn(fs, call).mockImplementation(renumber);
        }
      },
    );
  });

  describe('the probe', () => {
    const failCommits = (message: string) =>
      jest.spyOn(root(), 'batch').mockRejectedValue(new Error(message));

    it('writes nothing to a healthy store', async () => {
      const batch = jest.spyOn(root(), 'batch');
      await store.inner.probe();
      expect(batch).not.toHaveBeenCalled();
    });

    it.each(['Input/output error', 'No space left on device', 'MDB_CORRUPTED: Located page was wrong type'])(
      'fails for as long as commits fail with "%s"',
      async (message) => {
        const batch = failCommits(message);
        await expect(store.set(rowOf('late'), VALUE, DAY)).rejects.toThrow(message);
        batch.mockRestore();
        await store.delete(rowOf('absent')); // This commit writes nothing, and so proves nothing.
        const again = failCommits(message);
        await expect(store.inner.probe()).rejects.toThrow(message);
        again.mockRestore();
        await store.inner.probe();
        expect(await storedKeys()).toEqual(['user']);
      },
    );

    it('finds a read-only disk before any request writes', async () => {
      failCommits('Read-only file system');
      jest.spyOn(fs, 'accessSync').mockImplementation(() => {
        throw new Error('EROFS');
      });
      await expect(store.inner.probe()).rejects.toThrow('Read-only file system');
    });

    it('fails once a commit has stalled for ten seconds', async () => {
      let written: Promise<void> | undefined;
      const resume = await new Promise<(value: boolean) => void>((stalled) => {
        const batch = root().batch.bind(root());
        jest
          .spyOn(root(), 'batch')
          .mockImplementationOnce((action) => new Promise(stalled).then(() => batch(action)));
        written = store.set(rowOf('late'), VALUE, DAY);
      });
      await store.inner.probe();
      skipTime(10_001);
      await expect(store.inner.probe()).rejects.toMatchObject({ isTimeoutOrOverload: false });
      resume(true);
      await written;
      await store.inner.probe();
    });
  });

  it('logs a logout that does not fit on the disk as given up', async () => {
    jest.spyOn(fs, 'statfsSync').mockReturnValue({ bavail: 0, frsize: 4_096, blocks: 1 } as fs.StatsFs);
    await expect(store.delete(rowOf('late'), { isFinal: true })).rejects.toMatchObject(UNAVAILABLE);
    expect(logs).toEqual(['pending deletes are given up: the disk is full or cannot be read']);
  });
});
