import { register } from 'prom-client';
import { storageTestingModule } from '../../../test/harness/storage-module.js';
import { rowOf } from '../../../test/harness/stored-sessions.js';
import { EmbeddedSessionStore } from './embedded/embedded-session-store.js';
import { OK, type Row, SessionStore } from './session-store.js';
import { StorageError } from './storage-error.js';
import { StorageModule } from './storage.module.js';

const VALUE = Buffer.from('a');
const PLAIN = { ttlSeconds: 60 };
const CONDITIONAL = { ttlSeconds: 60, condition: 'any' } as const;
const REJECTED = { kind: 'unavailable' };
const TIMEOUT_MS = 2_500;

describe('the SessionStore of StorageModule', () => {
  let store: SessionStore;

  beforeEach(async () => {
    const inner = {
      get: ({ key }: Row) =>
        key === 'broken' ? Promise.reject(new StorageError('timeout', 'late')) : Promise.resolve(undefined),
      set: ({ key }: Row) =>
        key === 'broken' ? Promise.reject(new StorageError('timeout', 'late')) : new Promise(() => undefined),
      delete: () => Promise.resolve(OK),
      countSessions: () => 0,
    };
    const module = await storageTestingModule({ imports: [StorageModule.register('embedded')] })
      .overrideProvider(EmbeddedSessionStore)
      .useValue(inner)
      .compile();
    store = module.get(SessionStore);
  });

  it.each([
    ['conditional writes', CONDITIONAL, PLAIN],
    ['plain writes', PLAIN, CONDITIONAL],
  ])('limits concurrent %s apart from the others, and not deletes', async (_, options, others) => {
    for (let i = 0; i < 1_024; i++) void store.set(rowOf('key'), VALUE, options);
    await expect(store.set(rowOf('key'), VALUE, options)).rejects.toMatchObject(REJECTED);
    await expect(store.renew(rowOf('key'), options)).rejects.toMatchObject(REJECTED);
    void store.set(rowOf('key'), VALUE, others);
    expect(await store.delete(rowOf('key'), { condition: 'any' })).toBe(OK);
    const counts = await register.getSingleMetricAsString('kask_storage_operations_total');
    expect(counts).toContain(`{operation="${options === PLAIN ? 'set' : 'set_if'}",result="refused"} 1`);
    expect(await register.metrics()).not.toMatch(/duration_seconds_count\{operation="(set|touch).*"\} [1-9]/);
  });

  it('lowers the limit after timeouts, except that of conditional writes', async () => {
    let now = performance.now();
    const clock = jest.spyOn(performance, 'now').mockImplementation(() => now);
    const writes = [PLAIN, CONDITIONAL].flatMap((options) =>
      Array.from({ length: 20 }, () => store.set(rowOf('broken'), VALUE, options)),
    );
    now += TIMEOUT_MS;
    await Promise.allSettled(writes);
    clock.mockRestore();
    const metrics = await register.metrics();
    expect(metrics).toContain('kask_storage_operations_limit 10\n');
    expect(metrics).toContain('kask_storage_conditional_writes_limit 1024');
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
