import { chmodSync, chownSync, copyFileSync, renameSync, rmSync, statSync } from 'node:fs';
import path from 'node:path';
import { metric } from '../../harness/monitoring/metrics.js';
import { eventually } from '../../harness/poll.js';
import type { KaskProcess } from '../../harness/service/kask.js';
import { EmbeddedStore, get, outcome, put, remove } from '../../harness/storage/embedded-store.js';
import { freePort } from '../../harness/system/free-ports.js';
import { privately } from '../../harness/system/small-disk.js';

const CANNOT_START = 70;
const IO_ERROR = 74;

describe('the embedded store, when other programs change its files', () => {
  const store = EmbeddedStore.forEachTest();
  const at = (name: string) => path.join(store.directory, name);
  const readiness = async (kask: KaskProcess) => (await fetch(`${kask.origin}/healthz/ready`)).status;

  async function run(args: string[], settings = {}): Promise<[number | null, string]> {
    const command = store.spawn(settings, { args });
    return [await command.exited, command.stdout + command.stderr];
  }

  /** Starts a service with the session `user`, and leaves a copy of its file in `copy`. */
  async function startAndCopy(settings = {}): Promise<KaskProcess> {
    const kask = await store.start(settings);
    expect(await put(kask, 'user', 'value')).toBe(201);
    copyFileSync(at('data.mdb'), at('copy'));
    return kask;
  }

  it('keeps the writes after data.mdb was replaced, and still refuses a second process', async () => {
    const kask = await startAndCopy();
    renameSync(at('copy'), at('data.mdb'));
    expect([await remove(kask, 'user'), await put(kask, 'late', 'value')]).toEqual([204, 201]);
    expect(await outcome(store.spawn())).toBe(CANNOT_START);
    await kask.kill();
    const next = await store.start();
    expect([await get(next, 'user'), String(await get(next, 'late'))]).toEqual([undefined, 'value']);
  });

  it('does not undo a logout if the process is killed before it notices an older copy', async () => {
    const kask = await startAndCopy();
    expect(await remove(kask, 'user')).toBe(204);
    await kask.kill();
    renameSync(at('copy'), at('data.mdb'));
    const refusal = expect.stringMatching(/data\.mdb:? is outdated.*#the-file-is-outdated/) as string;
    expect(await run(['doctor'])).toEqual([1, refusal]);
    expect(await run([])).toEqual([CANNOT_START, refusal]);
  });

  it('is not ready without data.mdb, fails doctor, and logs the logout that it gives up', async () => {
    const settings = { listen_port: await freePort() };
    const kask = await startAndCopy(settings);
    rmSync(at('data.mdb'));
    expect(await remove(kask, 'user')).toBe(503);
    await eventually(async () => expect(await readiness(kask)).toBe(503), 10_000);
    expect((await run(['doctor'], settings))[0]).toBe(1);
    expect(await kask.exited).toBe(IO_ERROR);
    expect(kask.logs().slice(-2)).toMatchObject([
      { level: 'FATAL', reason: 'data.mdb or its directory was removed or renamed' },
      { msg: 'pending deletes are given up', deletes: 1 },
    ]);
  }, 60_000);

  describe('after lock.mdb was removed', () => {
    let first: KaskProcess;
    beforeEach(async () => {
      first = await startAndCopy({ request_timeout_ms: 1_000 });
      // Otherwise the process would lock the store again before another one has started.
      first.signal('SIGSTOP');
      rmSync(at('lock.mdb'));
    });

    it('leaves the writes to a second process, and ends the first', async () => {
      const second = await store.start();
      first.signal('SIGCONT');
      expect([503, 504]).toContain(await remove(first, 'user'));
      expect(await put(second, 'late', 'value')).toBe(201);
      expect(await first.exited).toBe(IO_ERROR);
      expect(first.stdout).toContain('pending deletes are given up');
      await second.kill();
      expect(String(await get(await store.start(), 'late'))).toBe('value');
    });

    it('waits for a process that only reads, and then applies the logout', async () => {
      const reader = await store.start();
      first.signal('SIGCONT');
      expect([503, 504]).toContain(await remove(first, 'user'));
      await eventually(async () => expect(await readiness(first)).toBe(503), 10_000);
      expect(await metric(first, 'kask_storage_up')).toBe(0);
      await reader.kill();
      await eventually(async () => expect(await get(first, 'user')).toBeUndefined(), 10_000);
    });

    it('does not serve the sessions that `namespace empty` has ended', async () => {
      expect((await run(['namespace', 'empty', 'other', '--yes']))[0]).toBe(0);
      first.signal('SIGCONT');
      expect(await first.exited).toBe(IO_ERROR);
      expect(await get(await store.start(), 'user')).toBeUndefined();
    });

    it('locks the store again after doctor has created another lock', async () => {
      expect((await run(['doctor']))[1]).toContain('all rows can be read');
      first.signal('SIGCONT');
      expect(await remove(first, 'user')).toBe(204);
      expect(await outcome(store.spawn())).toBe(CANNOT_START);
    });
  });

  it('leaves a new directory to the process that uses it', async () => {
    const first = await startAndCopy();
    for (let i = 0; i < 3; i++) expect(await put(first, 'user', 'value')).toBe(201);
    first.signal('SIGSTOP');
    rmSync(store.directory, { recursive: true });
    const second = await store.start();
    expect(await put(second, 'late', 'value')).toBe(201);
    first.signal('SIGCONT');
    expect(await first.exited).toBe(IO_ERROR);
    expect(first.stdout).toContain('another process uses the new file');
    await second.kill();
    expect(String(await get(await store.start(), 'late'))).toBe('value');
  });

  it('makes a file of another owner private, as on a volume with the fsGroup of Kubernetes', async () => {
    await (await startAndCopy()).stop();
    chownSync(at('data.mdb'), 12_345, 0);
    chmodSync(at('data.mdb'), 0o664);
    // Without these capabilities, root cannot change the mode of another user's file.
    const kask = await store.start({}, { under: ['setpriv', '--bounding-set', '-fowner,-dac_override'] });
    expect(await put(kask, 'late', 'value')).toBe(201);
    expect(statSync(at('data.mdb')).mode & 0o777).toBe(0o600);
    expect(String(await get(kask, 'user'))).toBe('value');
  });

  it('works on an overlay file system whose lower layer has the file', async () => {
    const embedded = (name: string) => ({ embedded: { path: at(name) } });
    const earlier = await store.start(embedded('lower'));
    expect(await put(earlier, 'user', 'value')).toBe(201);
    await earlier.stop();
    const mount = `cd "$0" && mkdir top merged && mount -t tmpfs tmpfs top && mkdir top/upper top/work &&
      mount -t overlay -o lowerdir=lower,upperdir=top/upper,workdir=top/work overlay merged && exec "$@"`;
    const under = [...privately('--mount'), 'sh', '-c', mount, store.directory];
    const kask = await store.start(embedded('merged'), { under });
    expect([await remove(kask, 'user'), await put(kask, 'late', 'value')]).toEqual([204, 201]);
    expect(kask.stdout).not.toContain('recovered');
  });
});
