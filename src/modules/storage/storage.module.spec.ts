import { register } from 'prom-client';
import { storageTestingModule } from '../../../test/harness/storage/storage-module.js';
import { rowOf } from '../../../test/harness/storage/stored-sessions.js';
import { EmbeddedSessionStore } from './embedded/embedded-session.store.js';
import { type Row, SessionStore } from './session.store.js';
import { StorageError } from './storage-error.js';
import { StorageModule } from './storage.module.js';

const VALUE = Buffer.from('a');
const MINUTE = { ttlSeconds: 60 };
const REJECTED = { kind: 'unavailable' };
const TIMEOUT_MS = 2_500;

describe('the SessionStore of StorageModule', () => {
  let store: SessionStore;
  let backing: SessionStore;

  beforeEach(async () => {
    const inner = {
      get: ({ key }: Row) =>
        key === 'broken' ? Promise.reject(new StorageError('timeout', 'late')) : Promise.resolve(undefined),
      set: ({ key }: Row) =>
        key === 'broken' ? Promise.reject(new StorageError('timeout', 'late')) : new Promise(() => undefined),
      delete: () => Promise.resolve('ok'),
      countSessions: () => 0,
    };
    const module = await storageTestingModule({ imports: [StorageModule, StorageModule.forRoot('embedded')] })
      .overrideProvider(EmbeddedSessionStore)
      .useValue(inner)
      .compile();
    store = module.get(SessionStore);
    backing = module.get(EmbeddedSessionStore);
  });

  it('limits concurrent writes and renewals, and not deletes', async () => {
    for (let i = 0; i < 1_024; i++) void store.set(rowOf('key'), VALUE, MINUTE);
    await expect(store.set(rowOf('key'), VALUE, MINUTE)).rejects.toMatchObject(REJECTED);
    await expect(store.renew(rowOf('key'), MINUTE)).rejects.toMatchObject(REJECTED);
    expect(await store.delete(rowOf('key'))).toBe('ok');
    const counts = await register.getSingleMetricAsString('kask_storage_operations_total');
    expect(counts).toContain('{operation="set",result="rejected"} 1');
    expect(await register.metrics()).not.toMatch(/duration_seconds_count\{operation="(set|renew).*"\} [1-9]/);
  });

  it('marks reads as busy while more than half of the limit is used', async () => {
    const get = jest.spyOn(backing, 'get');
    await store.get(rowOf('key'));
    for (let i = 0; i < 512; i++) void store.set(rowOf('key'), VALUE, MINUTE);
    await store.get(rowOf('key'));
    expect(get.mock.calls.map(([, options]) => options?.isBusy)).toEqual([false, true]);
  });

  it('lowers the limit after timeouts', async () => {
    let now = performance.now();
    const clock = jest.spyOn(performance, 'now').mockImplementation(() => now);
    const writes = Array.from({ length: 20 }, () => store.set(rowOf('broken'), VALUE, MINUTE));
    now += TIMEOUT_MS;
    await Promise.allSettled(writes);
    clock.mockRestore();
    const metrics = await register.metrics();
    expect(metrics).toContain('kask_storage_operations_limit 10\n');
  });

  it('counts operations by result, and their durations', async () => {
    await store.get(rowOf('absent'));
    await expect(store.get(rowOf('broken'))).rejects.toThrow(StorageError);
    const metrics = await register.metrics();
    expect(metrics).toContain('kask_storage_operations_total{operation="get",result="miss"} 1');
    expect(metrics).toContain('kask_storage_operations_total{operation="get",result="timeout"} 1');
    expect(metrics).toContain('kask_storage_operation_duration_seconds_count{operation="get"} 2');
  });
});
