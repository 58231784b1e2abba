import { NamespaceSettings } from '../sections/namespace-settings.js';
import { createNamespaceFinder, resolveNamespaces } from './namespaces.js';
import { Settings } from '../settings.js';

it.each([
  ['officewiki:MWSession:a', 'officewiki:*', '*:MWSession:*'],
  ['officewiki:a:lock', 'officewiki:*', '*:lock'],
  ['a:b:c', 'a:b:*', 'a:*'],
  ['enwiki:MWSession:a:lock', '*:lock', '*:MWSession:*'],
  ['enwiki:MWSession:a:lock', '*:MWSession:*:lock', '*:lock'],
  ['a', 'a', 'a*'],
  ['a', '*a*', '*'],
])('the key %s is in the namespace with %s, not in that with %s, in any order', (key, specific, general) => {
  const entries = Object.entries({ specific, general }).map(
    ([name, pattern]) => [name, Object.assign(new NamespaceSettings(), { keys: [pattern] })] as const,
  );
  for (const order of [entries, entries.toReversed()]) {
    const settings = Object.assign(new Settings(), { namespaces: Object.fromEntries(order) });
    expect(createNamespaceFinder(resolveNamespaces(settings))('/v1/', key)?.name).toBe('specific');
  }
});
