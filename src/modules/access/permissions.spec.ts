import type { ClientSettings } from '../../config/sections/authorization-settings.js';
import { Settings } from '../../config/settings.js';
import { type ClientPermissions, Permissions, type RequestedSession } from './permissions.js';

const may = (...permissions: ClientSettings['may']): ClientSettings => ({ may: permissions });

const permissionsOf = (authorization: Settings['authorization'], more: object = {}): Permissions =>
  new Permissions(Object.assign(new Settings(), { authorization }, more));

/** @param more other settings in the same file */
const reader = (limits: Partial<ClientSettings>, more?: object): ClientPermissions =>
  permissionsOf({ clients: { a: { ...may('read'), ...limits } } }, more).find('a')!;

/** @param name the namespace of the key in the running process */
const session = (key: string, name = 'other'): RequestedSession => ({
  key,
  namespace: { name, base_uri: '/v1/' },
});

describe('Permissions', () => {
  const permissions = permissionsOf({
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
    ['x-spiffe://prod/ns/mw/sa/job-7', []],
    ['spiffe://prod/ns/MW/sa/web', []],
    ['spiffe://prod/ns/mw/sa/*', ['read']],
    ['scraper.example', ['metrics']],
    ['x.scraper.example', []],
    ['', []],
    ['__proto__', []],
  ])('allows %s: %j', (identity, expected) => {
    const client = permissions.find(identity);
    const all = ['read', 'write', 'delete', 'metrics'] as const;
    expect(all.filter((permission) => client?.allows(permission))).toEqual(expected);
  });

  it.each([
    ['dewiki:x', true],
    ['enwiki:MWSession:', true],
    ['enwiki:', false],
    ['xdewiki:', false],
    ['global', true],
    ['global:x', false],
  ])('compares the key %s with the patterns of a client: %p', (key, expected) => {
    const client = reader({ keys: ['enwiki:MWSession:*', 'dewiki:*', 'global'] });
    expect(client.allows('read', session(key))).toBe(expected);
    expect(reader({}).allows('read', session(key))).toBe(true);
  });

  const echo = { namespaces: { echo: { keys: ['echo:*'] } } };

  it('compares the namespace with those of a client', () => {
    const client = reader({ namespaces: ['echo'] }, echo);
    expect(client.allows('read', session('echo:a', 'echo'))).toBe(true);
    expect(client.allows('read', session('a'))).toBe(false);
  });

  it.each<[string, object, RequestedSession]>([
    ['has added its namespace', echo, session('echo:a')],
    ['has removed its namespace', {}, session('echo:a', 'echo')],
    ['has another path', { base_uri: '/v2/' }, session('a')],
  ])('refuses a key to a client of `other` if a reloaded file %s', (_, file, requested) => {
    expect(reader({ namespaces: ['other'] }, file).allows('read', requested)).toBe(false);
    expect(reader({}, file).allows('read', requested)).toBe(true);
  });

  it.each(['may', 'keys', 'namespaces'])('allows nothing if %s is empty', (list) =>
    expect(reader({ [list]: [] }).allows('read', session('a'))).toBe(false),
  );

  it.each([{ keys: ['a'] }, { namespaces: ['a'] }])(
    'allows a client with %j only metrics on a route without a key',
    (limit) => {
      const client = reader({ ...may('read', 'metrics'), ...limit });
      expect([client.allows('read'), client.allows('metrics')]).toEqual([false, true]);
    },
  );

  it('recognizes proxies', () => {
    expect(permissions.isProxy('envoy.example')).toBe(true);
    expect(permissions.isProxy('scraper.example')).toBe(false);
  });
});
