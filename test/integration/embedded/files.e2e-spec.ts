import {
  chmodSync,
  chownSync,
  copyFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  utimesSync,
} from 'node:fs';
import path from 'node:path';
import { send } from '../../harness/http/send.js';
import type { KaskProcess } from '../../harness/service/kask.js';
import { EmbeddedStore, get, outcome, put, remove } from '../../harness/storage/embedded-store.js';
import { privately } from '../../harness/system/small-disk.js';

const CANNOT_START = 70;
const IO_ERROR = 74;

describe('the embedded store, when other programs change its files', () => {
  const store = EmbeddedStore.forEachTest();
  const at = (name: string) => path.join(store.directory, name);
  const modes = () => readdirSync(store.directory).map((name) => statSync(at(name)).mode & 0o777);

  /** Leaves a backup with the session `user` in `copy`, and starts a service that also has `later`. */
  async function startWithCopy(): Promise<KaskProcess> {
    const earlier = await store.start();
    expect(await put(earlier, 'user', 'value')).toBe(201);
    await earlier.stop();
    copyFileSync(at('sessions.db'), at('copy'));
    const kask = await store.start();
    expect(await put(kask, 'later', 'value')).toBe(201);
    return kask;
  }

  it.each([
    ['sessions.db was removed or replaced', () => rmSync(at('sessions.db'))],
    ['sessions.db was removed or replaced', () => renameSync(at('copy'), at('sessions.db'))],
    ['sessions.db was removed or replaced', () => rmSync(store.directory, { recursive: true })],
    ['sessions.db was changed by another program', () => copyFileSync(at('copy'), at('sessions.db'))],
    ['sessions.db-wal was removed or replaced', () => rmSync(at('sessions.db-wal'))],
    ['sessions.db-wal was changed by another program', () => truncateSync(at('sessions.db-wal'))],
  ])('confirms nothing more, and exits after %s (%#)', async (reason, change) => {
    const kask = await startWithCopy();
    change();
    expect((await send(kask.url('user'), { method: 'DELETE' })).status).toBe(0);
    expect(await kask.exited).toBe(IO_ERROR);
    expect(kask.logs()).toContainEqual(expect.objectContaining({ level: 'FATAL', reason }));
  });

  it('loses nothing if the write-ahead log is removed', async () => {
    const kask = await startWithCopy();
    expect(await remove(kask, 'user')).toBe(204);
    rmSync(at('sessions.db-wal'));
    expect(await kask.exited).toBe(IO_ERROR);
    const next = await store.start();
    expect([await get(next, 'user'), String(await get(next, 'later'))]).toEqual([undefined, 'value']);
  });

  it('loses nothing if the file is touched', async () => {
    const kask = await startWithCopy();
    expect(await remove(kask, 'user')).toBe(204);
    utimesSync(at('sessions.db'), 0, 0);
    expect(await kask.exited).toBe(IO_ERROR);
    const next = await store.start();
    expect([await get(next, 'user'), String(await get(next, 'later'))]).toEqual([undefined, 'value']);
  });

  it('mixes no commits into a backup that is copied over the file', async () => {
    const kask = await startWithCopy();
    for (let i = 0; i < 150; i++) await put(kask, `key${i}`, Buffer.alloc(20_000));
    copyFileSync(at('copy'), at('sessions.db'));
    expect(await kask.exited).toBe(IO_ERROR);
    expect(await store.spawn({}, { args: ['doctor'] }).exited).toBe(0);
    const next = await store.start();
    expect([String(await get(next, 'user')), await get(next, 'later')]).toEqual(['value', undefined]);
  });

  it('leaves a renamed file whole, and adds nothing to the one that replaces it', async () => {
    const kask = await startWithCopy();
    renameSync(at('sessions.db'), at('renamed'));
    renameSync(at('copy'), at('sessions.db'));
    expect(await kask.exited).toBe(IO_ERROR);
    const restored = await store.start();
    expect([String(await get(restored, 'user')), await get(restored, 'later')]).toEqual(['value', undefined]);
    await restored.stop();
    renameSync(at('renamed'), at('sessions.db'));
    expect(String(await get(await store.start(), 'later'))).toBe('value');
  });

  it.each([
    ['directory', () => rmSync(store.directory, { recursive: true })],
    ['file', () => renameSync(at('copy'), at('sessions.db'))],
  ])('leaves a new %s to the process that uses it', async (_, replace) => {
    const first = await startWithCopy();
    first.signal('SIGSTOP');
    replace();
    const second = await store.start();
    expect(await put(second, 'late', 'value')).toBe(201);
    first.signal('SIGCONT');
    expect(await first.exited).toBe(IO_ERROR);
    await second.kill();
    expect(String(await get(await store.start(), 'late'))).toBe('value');
  });

  it('continues while a backup tool reads the files, or changes their mode', async () => {
    const kask = await startWithCopy();
    copyFileSync(at('sessions.db'), at('copy'));
    chmodSync(at('sessions.db'), 0o640);
    expect(await remove(kask, 'user')).toBe(204);
    expect(await outcome(store.spawn())).toBe(CANNOT_START);
  });

  it('creates private files, and makes copied ones private', async () => {
    const under = ['sh', '-c', 'umask 0; exec "$@"', 'sh'];
    const kask = await store.start({}, { under });
    expect(await put(kask, 'user', 'value')).toBe(201);
    await kask.kill();
    expect(modes()).toEqual([0o600, 0o600, 0o600, 0o600]);
    for (const name of ['sessions.db', 'sessions.db-wal']) chmodSync(at(name), 0o644);
    await store.start({}, { under });
    expect(modes()).toEqual([0o600, 0o600, 0o600, 0o600]);
  });

  it.each([
    ['uses a file of another owner, as with the fsGroup of Kubernetes', 0o660, 'listens'],
    ['refuses a file of another owner that every user can read', 0o664, CANNOT_START],
  ])('%s', async (_, mode, expected) => {
    await (await store.start()).stop();
    chownSync(at('sessions.db'), 12_345, 0);
    chmodSync(at('sessions.db'), mode);
    // Without these capabilities, root cannot change the mode of another user's file.
    const under = ['setpriv', '--bounding-set', '-fowner,-dac_override'];
    expect(await outcome(store.spawn({}, { under }))).toBe(expected);
  });

  it('works on an overlay file system whose lower layer has the file', async () => {
    const embedded = (name: string) => ({ embedded: { path: at(name) } });
    const earlier = await store.start(embedded('lower'));
    expect(await put(earlier, 'user', 'value')).toBe(201);
    await earlier.kill();
    const mount = `cd "$0" && mkdir top merged && mount -t tmpfs tmpfs top && mkdir top/upper top/work &&
      mount -t overlay -o lowerdir=lower,upperdir=top/upper,workdir=top/work overlay merged && exec "$@"`;
    const under = [...privately('--mount'), 'sh', '-c', mount, store.directory];
    const kask = await store.start(embedded('merged'), { under });
    expect([await remove(kask, 'user'), await put(kask, 'late', 'value')]).toEqual([204, 201]);
  });
});
