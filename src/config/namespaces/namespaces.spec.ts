import { NamespaceSettings } from '../sections/namespace-settings.js';
import { collectSettings } from '../reader/schema.js';
import { createNamespaceFinder, resolveNamespaces } from './namespaces.js';
import { Settings } from '../settings.js';

const TOP_LEVEL = collectSettings(Settings);
const INHERITED = [...collectSettings(NamespaceSettings).keys()].filter(
  (name) => TOP_LEVEL.has(name) && name !== 'previous',
);

// An initial value in NamespaceSettings would hide the top-level setting.
it.each(INHERITED)('a namespace that does not set %s inherits it from the top level', (name) => {
  const inherited = { [name]: 12_345 };
  const namespaces = { users: new NamespaceSettings() };
  const settings = Object.assign(new Settings(), inherited, { namespaces });
  expect(resolveNamespaces(settings)).toMatchObject([inherited, inherited]);
});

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
