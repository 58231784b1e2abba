import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { InvalidSettings, SettingsSource } from '../reader/settings-source.js';
import { FileReadFailure, readBytes, readText } from './files.js';

const directory = temporaryDirectory();
const pipe = join(directory, 'pipe');
execFileSync('mkfifo', [pipe]);

function write(content: string | Buffer): string {
  writeFileSync(join(directory, 'file'), content);
  return join(directory, 'file');
}

/** Returns the faults and warnings of the settings in a file and the environment. */
function messages(file: string, env: NodeJS.ProcessEnv = {}): string[] {
  try {
    return new SettingsSource(file, env).load().warnings;
  } catch (error) {
    if (error instanceof InvalidSettings) return error.faults;
    throw error;
  }
}

it('reads a file up to its limit, and no longer one', () => {
  expect(readBytes(write('x'.repeat(2048)), { maxBytes: 2048 })).toHaveLength(2048);
  expect(readBytes(write('x'.repeat(2049)), { maxBytes: 2048 })).toEqual(
    new FileReadFailure('is larger than the limit of 2 KiB'),
  );
});

it.each(['\uFEFFa', 'a'])('refuses %j in UTF-16 as text', (text) => {
  expect(readText(write(Buffer.from(text, 'utf16le')))).toEqual(new FileReadFailure('is not UTF-8'));
});

describe.each([
  ['log_key_file: FILE', 64],
  ['encryption: {key_file: FILE}', 64],
  ['previous: {key_file: FILE, until: 2027-01-01}', 64],
  ['namespaces: {a: {keys: [a*], table: a, key_file: FILE}}', 64],
  ['openapi_spec: FILE', 1024],
  ['tls: {cert: FILE, key: /none}', 1024],
  ['tls: {cert: /none, key: FILE}', 1024],
  ['tls: {cert: /none, key: /none, client_ca: FILE}', 1024],
  ['cassandra: {tls: {ca: FILE}}', 1024],
  ['cassandra: {tls: {ca: /none, cert: FILE, key: /none}}', 1024],
  ['cassandra: {tls: {ca: /none, cert: /none, key: FILE}}', 1024],
])('the file in %s', (yaml, kibibytes) => {
  it(`is refused beyond ${kibibytes} KiB, even if it has no end`, () => {
    expect(messages(write(yaml.replace('FILE', '/dev/zero')))).toContainEqual(
      expect.stringContaining(`is larger than the limit of ${kibibytes} KiB`),
    );
  });

  it('is refused if it is a pipe, because Kask reads it more than once', () => {
    expect(messages(write(yaml.replace('FILE', pipe)))).toContainEqual(expect.stringContaining('is a pipe'));
  });
});

it('refuses a configuration file and a password file without an end', () => {
  expect(messages('/dev/zero')).toEqual(['/dev/zero is larger than the limit of 1024 KiB']);
  const env = { KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE: '/dev/zero' };
  expect(messages(write('cassandra: {authentication: {username: a}}'), env)).toEqual([
    expect.stringContaining('names a file that is larger than the limit of 64 KiB'),
  ]);
});
