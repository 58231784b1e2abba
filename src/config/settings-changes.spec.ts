import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { temporaryDirectory } from '../../test/harness/system/temporary-directory.js';
import { SettingsSource } from './reader/settings-source.js';
import { findChangesForRestart, findDifferences, fingerprintSettings } from './settings-changes.js';
import type { Settings } from './settings.js';

const file = path.join(temporaryDirectory(), 'config.yaml');

function read(yaml: string): Settings {
  writeFileSync(file, yaml);
  return new SettingsSource(file, {}).reload().settings;
}

const login = (password: string) => `cassandra: {authentication: {username: kask, password: ${password}}}`;
const clients = (...names: string[]) =>
  `authorization: {clients: {${names.map((name) => `${name}: {may: [read]}`).join(', ')}}}`;

describe('findChangesForRestart', () => {
  it.each([
    ['max_ttl: 100000', 'max_ttl: 200000\nlog_level: debug', ['log_level', 'max_ttl']],
    ['max_ttl: 100000', '', ['max_ttl']],
    ['', 'cassandra: {hosts: [localhost, b]}', ['cassandra.hosts']],
    ['', 'log_key_file: a', ['log_key_file']],
    [login('a'), login('a/'), ['cassandra.authentication.password']],
    [
      'namespaces: {a: {keys: [a]}}',
      'namespaces: {a: {keys: [a]}, constructor: {keys: [b]}}',
      ['namespaces.constructor'],
    ],
    [clients('a'), '', ['authentication']],
  ])('finds from %j to %j: %j', (before, after, paths) =>
    expect(findChangesForRestart(read(before), read(after)).sort()).toEqual(paths),
  );

  it.each([
    ['comments and order', 'max_ttl: 1e6\nlog_level: debug', 'log_level: DEBUG # why\nmax_ttl: 1000000'],
    ['the order of a list', 'cassandra: {hosts: [a, b]}', 'cassandra: {hosts: [b, a]}'],
    ['a default that is written out', '', 'default_ttl: 86400'],
    ['another form of a path', 'embedded: {path: ./data}', `embedded: {path: ${path.resolve('data')}}`],
    ['permissions', clients('a'), clients('b')],
    ['authentication that was implied', clients('a'), 'authentication: required'],
  ])('ignores %s', (_, before, after) =>
    expect(findChangesForRestart(read(before), read(after))).toEqual([]),
  );
});

describe('fingerprintSettings', () => {
  const compare = (a: string, b: string) =>
    findDifferences(fingerprintSettings(read(a)), fingerprintSettings(read(b)));

  it('does not depend on a password', () => {
    expect(fingerprintSettings(read(login('a')))).toEqual(fingerprintSettings(read(login('b'))));
  });

  it('covers the clients in any order, without their names', () => {
    expect(compare(clients('a', 'b'), clients('b', 'a'))).toEqual([]);
    expect(compare(clients('a'), clients('b'))).toEqual(['authorization']);
  });
});
