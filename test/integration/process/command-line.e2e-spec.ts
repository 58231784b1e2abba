import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { parse } from 'yaml';
import { KaskProcess } from '../../harness/service/kask.js';
import { freePort } from '../../harness/system/free-ports.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const MAIN = path.resolve(__dirname, '../../../dist/main.js');

/** A configuration of the Go service, with a host that does not answer and a document that does not exist. */
const OLD_FILE = {
  base_uri: '/sessions/v1',
  cassandra: {
    authentication: { password: 'cassandra', username: 'cassandra' },
    hosts: ['sessionstore.invalid'],
    keyspace: 'sessions',
    table: 'values',
  },
  default_ttl: 86400,
  openapi_spec: '/nowhere/openapi.yaml',
  service_name: 'sessions',
};

function kask(...args: string[]) {
  const { status, stdout, stderr } = spawnSync(MAIN, args, { encoding: 'utf8', timeout: 30_000 });
  return { status, stdout, stderr };
}

async function listen(): Promise<{ server: net.Server; port: number }> {
  const port = await freePort();
  const server = net.createServer().listen(port, '127.0.0.1');
  await once(server, 'listening');
  return { server, port };
}

describe('the command line', () => {
  const directory = temporaryDirectory();
  let file: string;
  let embedded: Record<string, unknown>;
  beforeAll(() => {
    file = path.join(directory, 'config.yaml');
    embedded = { storage: 'embedded', embedded: { path: path.join(directory, 'data') } };
  });

  it.each([
    ['--version', /^kask \d+\.\d+\.\d+ \(node v\d+/],
    ['--help', /^Usage: kask .*--config <file>.*\/etc\/kask\/config\.yaml/s],
  ])('prints text for %s', (option, text) => {
    expect(kask(option)).toEqual({ status: 0, stdout: expect.stringMatching(text), stderr: '' });
  });

  it('exits with 64 for an unknown option, and with 78 for a missing file', () => {
    expect(kask('--confg', file)).toMatchObject({ status: 64, stderr: expect.stringContaining('--config') });
    const absent = path.join(directory, 'absent.yaml');
    expect(kask('--config', absent)).toMatchObject({ status: 78, stderr: expect.stringContaining(absent) });
  });

  it('exits with 78 and prints every fault of a configuration before it listens', () => {
    const cassandra = { hosts: [], port: 'abc', authentication: { password: 'MARKED' } };
    writeFileSync(file, JSON.stringify({ listen_port: 99999, default_ttl: -1, cassandra }));
    const { status, stdout, stderr } = kask('--config', file);
    expect(status).toBe(78);
    expect(JSON.parse(stdout)).toMatchObject({ level: 'FATAL', msg: 'start failed' });
    for (const fault of [
      'listen_port',
      'default_ttl',
      'hosts',
      'port',
      'authentication',
      '99999',
      'from 1 to 65535',
    ])
      expect(stderr).toContain(fault);
    expect(stdout + stderr).not.toContain('MARKED');
  });

  it.each(['', '--check-config', 'doctor', 'schema print', 'namespace list'])(
    'exits with 78 for misspelt variables at "kask %s"',
    async (words) => {
      const env = { KASK_ENCRYPTION_KEYFILE: '/keys', KASK_AUTHENTICATON: 'required' };
      const command = KaskProcess.spawn(embedded, { args: words.split(' ').filter(Boolean), env });
      expect(await command.exited).toBe(78);
      for (const name of Object.keys(env)) expect(command.stderr).toContain(`${name} is not a setting`);
    },
  );

  it('prints all settings with --check-config, without secrets', () => {
    const hosts = Array.from({ length: 20_000 }, (_, i) => `node-${i}.example.org`);
    const cassandra = { ...OLD_FILE.cassandra, hosts };
    writeFileSync(file, JSON.stringify({ ...OLD_FILE, cassandra }));
    const { status, stdout } = kask('--config', file, '--check-config');
    expect(status).toBe(0);
    expect(stdout).toMatch(/^# warning: authentication: none/m);
    const authentication = { username: 'cassandra', password: '(hidden)' };
    expect(parse(stdout)).toMatchObject({
      base_uri: '/sessions/v1/',
      storage: 'cassandra',
      cassandra: { hosts, authentication, query_timeout_ms: 12000 },
    });
  });

  it('starts with a configuration of the Go service, without Cassandra and the OpenAPI document', async () => {
    const service = await KaskProcess.start(OLD_FILE);
    expect(service.logs()).toContainEqual(
      expect.objectContaining({ level: 'WARNING', msg: expect.stringContaining('/nowhere/openapi.yaml') }),
    );
    const statuses = ['/healthz', '/healthz/live', '/healthz/ready', '/sessions/v1/key'].map(
      async (target) => (await fetch(service.origin + target)).status,
    );
    expect(await Promise.all(statuses)).toEqual([200, 200, 503, 503]);
    const document = await fetch(`${service.origin}/openapi`);
    expect(parse(await document.text())).toHaveProperty(['paths', '/sessions/v1/{key}']);
    expect(await service.stop()).toBe(0);
  });

  it('prefers settings of the environment to those of the file', async () => {
    const env = {
      KASK_STORAGE: 'embedded',
      KASK_EMBEDDED_PATH: path.join(directory, 'data'),
      KASK_BASE_URI: '/other',
    };
    const service = await KaskProcess.start({ storage: 'cassandra' }, { env });
    const { status } = await fetch(`${service.origin}/other/key`, { method: 'PUT', body: 'value' });
    expect(status).toBe(201);
    await service.stop();
  });

  it('exits with 70 and one line if the port is in use', async () => {
    const { server, port } = await listen();
    const service = KaskProcess.spawn({ ...embedded, listen_port: port });
    expect(await service.exited).toBe(70);
    expect(service.stderr).toBe(`kask: listen EADDRINUSE: address already in use 127.0.0.1:${port}\n`);
    server.close();
  });

  it('completes a command if its output is not read', async () => {
    const under = ['sh', '-c', '{ "$@" doctor; echo $? >&2; } | true', 'sh'];
    const doctor = KaskProcess.spawn(embedded, { under });
    await doctor.exited;
    expect(doctor.stderr).toBe('0\n');
  });

  it.each(['--check-config', 'doctor', ''])(
    'prints all mistakes of "kask %s" into a slow pipe',
    async (args) => {
      const mistakes = Object.fromEntries(Array.from({ length: 2_000 }, (_, i) => [`unknown_${i}`, 1]));
      // The reader takes a byte at a time, so the pipe is full when Kask is done.
      const reader = 'while IFS= read -r line; do echo "$line"; done';
      const under = ['sh', '-c', `"$@" ${args} 2>&1 >/dev/null | ${reader} >&2`, 'sh'];
      const command = KaskProcess.spawn(mistakes, { under });
      await command.exited;
      expect(command.stderr.match(/unknown_\d+ is not a setting/g)).toHaveLength(2_000);
    },
  );

  it('reads the settings and the password from pipes', () => {
    const password = 'KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE=<(echo a)';
    const script = `env ${password} "$0" --check-config --config <(echo 'cassandra: {authentication: {username: b}}')`;
    const { stdout } = spawnSync('bash', ['-c', script, MAIN], { encoding: 'utf8' });
    expect(parse(stdout)).toHaveProperty('cassandra.authentication', { username: 'b', password: '(hidden)' });
  });

  describe('--hash-key', () => {
    function hashKey(input: string) {
      writeFileSync(path.join(directory, 'log.key'), 'x'.repeat(32));
      writeFileSync(file, `log_key_file: ${path.join(directory, 'log.key')}`);
      const script = `${input} | "$0" --config "$1" --hash-key`;
      const { status, stdout, stderr } = spawnSync('sh', ['-c', script, MAIN, file], { encoding: 'utf8' });
      return { status, stdout, stderr };
    }

    it('ignores empty lines and a byte order mark around the key', () => {
      const clean = hashKey('printf key');
      expect(clean).toEqual({ status: 0, stdout: expect.stringMatching(/^\w{4}-\w{16}\n$/), stderr: '' });
      expect(hashKey(String.raw`printf '\357\273\277key\r\n\r\n'`)).toEqual(clean);
    });

    it.each([
      ['echo "key "', 0, 'warning: the session key begins or ends with white space'],
      ['echo', 64, 'has no session key'],
      ['cat /dev/zero', 64, 'larger than the limit of 64 KiB'],
    ])('names what is wrong with the output of %s', (input, status, cause) => {
      expect(hashKey(input)).toMatchObject({ status, stderr: expect.stringContaining(cause) });
    });
  });

  it.each([
    ['top', 'SIGINT', 130],
    ['doctor', 'SIGTERM', 143],
    ['schema check', 'SIGINT', 130],
  ] as const)('stops %s at %s while it waits for an answer', async (words, signal, exitCode) => {
    const { server, port } = await listen();
    const management = { listen_address: '127.0.0.1', listen_port: port };
    const settings = { management, cassandra: { hosts: ['127.0.0.1'], port } };
    const command = KaskProcess.spawn(settings, { args: words.split(' ') });
    await once(server, 'connection');
    command.signal(signal);
    expect(await command.exited).toBe(exitCode);
    server.close();
  });
});
