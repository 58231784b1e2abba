import { register } from 'prom-client';
import { storageTestingModule } from '../../../test/harness/storage-module.js';
import { NamespaceSettings } from '../../config/sections/namespace-settings.js';
import { type Row, SessionStore } from '../storage/session-store.js';
import { type Namespace, Namespaces } from './namespaces.js';
import { NamespacesModule } from './namespaces.module.js';

/** Returns the namespaces `one` and `two`, both with these limits. */
async function namespacesWith(
  limits: Partial<NamespaceSettings>,
  store: Partial<SessionStore>,
): Promise<[Namespace, Namespace]> {
  const own = (name: string) => Object.assign(new NamespaceSettings(), { keys: [name] }, limits);
  const imports = [NamespacesModule];
  const module = await storageTestingModule({ imports }, { namespaces: { one: own('one'), two: own('two') } })
    .overrideProvider(SessionStore)
    .useValue(store)
    .compile();
  return module.get(Namespaces).all.slice(0, 2) as [Namespace, Namespace];
}

const operations = (): Promise<string> => register.getSingleMetricAsString('kask_namespace_operations_total');
const budgetUsed = () => register.getSingleMetricAsString('kask_namespace_budget_used_bytes_total');

it('a write that fails does not use the budget', async () => {
  const set = () => Promise.reject(new Error('the storage is unavailable'));
  const [namespace] = await namespacesWith({ write_bytes_per_second: 10 }, { set });
  for (let i = 0; i < 3; i++)
    await namespace.set('one', Buffer.alloc(100), { ttlSeconds: 1 }).catch(() => undefined);
  expect(() => namespace.requireBudget(100)).not.toThrow();
});

it.each([
  ['long keys', 'k'.repeat(919), 1],
  ['short keys', 'k'.repeat(19), 10],
])('the budget counts the key and the row of a write: %s', async (_, key, allowed) => {
  const set = jest.fn(() => Promise.resolve());
  const [namespace] = await namespacesWith({ write_bytes_per_second: 100 }, { set });
  const now = jest.spyOn(performance, 'now').mockReturnValue(performance.now());
  for (let i = 0; i < 20; i++)
    await namespace.set(key, Buffer.from('x'), { ttlSeconds: 1 }).catch(() => undefined);
  now.mockRestore();
  expect(set).toHaveBeenCalledTimes(allowed);
  expect(await budgetUsed()).toContain('{namespace="one"} 1000\n');
});

it('the budget counts the key and the row of a renewal', async () => {
  const session = { value: Buffer.from('x'), ttlSeconds: 1 };
  const renew = () => Promise.resolve(session);
  const [namespace] = await namespacesWith({ write_bytes_per_second: 1 }, { renew });
  await namespace.renew('k'.repeat(919), { ttlSeconds: 1 });
  await expect(namespace.renew('one', { ttlSeconds: 1 })).rejects.toMatchObject({ problem: 'over_budget' });
  expect(await budgetUsed()).toContain('{namespace="one"} 1000\n');
});

it('a renewal that the budget refuses is not counted as a write', async () => {
  const [namespace] = await namespacesWith({ write_bytes_per_second: 10 }, { set: () => Promise.resolve() });
  await namespace.set('one', Buffer.alloc(1_000), { ttlSeconds: 1 });
  await expect(namespace.renew('one', { ttlSeconds: 1 })).rejects.toMatchObject({ problem: 'over_budget' });
  expect(await operations()).toContain('{namespace="one",operation="set",result="over_budget"} 0');
  expect(await operations()).toContain('{namespace="one",operation="renew",result="over_budget"} 1');
});

it('a namespace with max_concurrent refuses further reads, but no deletes and nothing of another namespace', async () => {
  const [busy, other] = await namespacesWith(
    { max_concurrent: 1 },
    {
      get: ({ key }: Row) => (key === 'one' ? new Promise(() => undefined) : Promise.resolve(undefined)),
      delete: () => Promise.resolve('ok'),
    },
  );
  for (let i = 0; i < 17; i++) busy.get('one', {}).catch(() => undefined);
  await expect(busy.get('one', {})).rejects.toMatchObject({ problem: 'over_budget' });
  expect(await busy.delete('one', {})).toEqual('ok');
  expect(await other.get('two', {})).toBeUndefined();
  expect(await operations()).toContain('{namespace="one",operation="get",result="over_budget"} 1\n');
  expect(await operations()).toContain('{namespace="two",operation="get",result="over_budget"} 0');
});
