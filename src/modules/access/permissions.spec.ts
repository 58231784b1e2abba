import type { ClientSettings } from '../../config/authorization-settings.js';
import { isAllowed, Permissions } from './permissions.js';

const may = (...permissions: ClientSettings['may']): ClientSettings => ({ may: permissions });

describe('Permissions', () => {
  const permissions = new Permissions({
    clients: {
      'spiffe://prod/ns/mw/sa/web': may('read', 'write', 'delete'),
      'spiffe://prod/ns/mw/sa/*': may('read'),
      'spiffe://prod/ns/mw/sa/job-*': may('write'),
      'Scraper.Example': may('metrics'),
    },
    proxies: ['Envoy.example'],
  });

  it.each([
    ['spiffe://prod/ns/mw/sa/web', ['read', 'write', 'delete']],
    ['spiffe://prod/ns/mw/sa/other', ['read']],
    ['spiffe://prod/ns/mw/sa/job-7', ['write']],
    ['spiffe://prod/ns/mw/sa/', ['read']],
    ['spiffe://prod/ns/mw/sa/job-7/x', []],
    ['spiffe://prod/ns/mw/sa', []],
    ['spiffe://prod/ns/MW/sa/web', []],
    ['spiffe://prod/ns/mw/sa/*', ['read']],
    ['scraper.example', ['metrics']],
    ['x.scraper.example', []],
    ['', []],
    ['__proto__', []],
  ])('allows %s: %j', (identity, expected) => {
    const client = permissions.of(identity);
    const all = ['read', 'write', 'delete', 'metrics'] as const;
    expect(all.filter((permission) => client && isAllowed(client, permission))).toEqual(expected);
  });

  it.each([
    ['dewiki:x', true],
    ['enwiki:MWSession:', true],
    ['enwiki:', false],
    ['xdewiki:', false],
  ])('compares the key %s with the prefixes of a client: %p', (key, expected) => {
    const client = { may: ['read' as const], keys: ['enwiki:MWSession:', 'dewiki:'] };
    const session = { key, namespace: { name: 'other' } };
    expect(isAllowed(client, 'read', session)).toBe(expected);
    expect(isAllowed(may('read'), 'read', session)).toBe(true);
  });

  it('compares the namespace with those of a client', () => {
    const client = { may: ['read' as const], namespaces: ['echo'] };
    const isAllowedIn = (name: string): boolean =>
      isAllowed(client, 'read', { key: 'a', namespace: { name } });
    expect([isAllowedIn('echo'), isAllowedIn('other')]).toEqual([true, false]);
  });

  it.each([{ keys: ['a'] }, { namespaces: ['a'] }])(
    'allows a client with %j only metrics on a route without a key',
    (limit) => {
      const client = { ...may('read', 'metrics'), ...limit };
      expect([isAllowed(client, 'read'), isAllowed(client, 'metrics')]).toEqual([false, true]);
    },
  );

  it('recognizes proxies', () => {
    expect(permissions.isProxy('envoy.example')).toBe(true);
    expect(permissions.isProxy('scraper.example')).toBe(false);
  });
});
