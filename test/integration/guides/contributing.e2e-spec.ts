import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';
import request from 'supertest';
import { parse } from 'yaml';
import { CQL_PORT } from '../../harness/cassandra/addresses.js';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { createFreshClone, runInClone } from '../../harness/guides/fresh-clone.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { eventually, patiently } from '../../harness/poll.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { freePorts } from '../../harness/system/free-ports.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(600_000);

const read = (file: string) => readFileSync(path.join(REPOSITORY, file), 'utf8');
const directory = temporaryDirectory();
const reaper = new ProcessReaper(directory);
const terminals: ChildProcess[] = [];

beforeAll(() => {
  createFreshClone(directory);
  runInClone(directory, 'npm ci');
});
afterEach(() => terminals.splice(0).forEach((child) => child.kill('SIGKILL')));
afterAll(() => reaper.finish());

/** Runs a command in a pseudo-terminal. When the terminal is killed, its processes get SIGHUP. */
function inTerminal(command: string, env: Record<string, string> = {}) {
  const child = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], {
    cwd: directory,
    env: { ...process.env, SHELL: '/bin/bash', KASK_LISTEN_PORT: '0', ...env },
  });
  reaper.watch([child.pid as number]);
  const terminal = {
    output: '',
    exited: once(child, 'close').finally(() => reaper.watch([])),
    pressCtrlC: () => child.stdin.write('\x03'),
    /** Waits until the output matches, and resolves with the first group. */
    shows: (pattern: RegExp): Promise<string> =>
      eventually(() => {
        expect(terminal.output).toMatch(pattern);
        return pattern.exec(terminal.output)?.[1] ?? '';
      }),
  };
  child.stdout.setEncoding('utf8').on('data', (text: string) => (terminal.output += text));
  terminals.push(child);
  return terminal;
}

// Watch mode differs: the command line of Nest repeats Ctrl-C to all its descendants.
it('npm start gives the service one signal at Ctrl-C', async () => {
  const terminal = inTerminal('npm start', { KASK_SHUTDOWN_DELAY_MS: '1000' });
  await terminal.shows(/Kask listens on/);
  terminal.pressCtrlC();
  await terminal.exited;
  expect(terminal.output).toMatch(/shutting down.*SIGINT/);
  expect(terminal.output).not.toContain('second signal');
});

describe('watch mode', () => {
  it('restarts the service with its inspector after an edit, and ends it at Ctrl-C', async () => {
    const [port, inspector] = await freePorts(2);
    const terminal = inTerminal('npm run start:debug', {
      KASK_LISTEN_PORT: String(port),
      NODE_OPTIONS: `--inspect-port=${inspector}`,
    });
    await terminal.shows(/Kask listens on/);
    appendFileSync(path.join(directory, 'src/app.module.ts'), "console.log('edited ' + process.pid);\n");
    const pid = await terminal.shows(/edited (\d+).*Kask listens on/s);
    const { body } = await request(`http://127.0.0.1:${inspector}`).get('/json/list');
    expect(body).toMatchObject([{ title: expect.stringContaining('dist/main') }]);
    terminal.pressCtrlC();
    await terminal.exited;
    expect(() => process.kill(Number(pid), 0)).toThrow('ESRCH');
    expect(terminal.output).not.toMatch(/"msg"|in use/);
  });

  it('logs JSON without a terminal, and ends the service if only npm gets a signal', async () => {
    const program = () => ['npm', 'run', 'start:dev'];
    const watcher = KaskProcess.spawn({}, { program, cwd: directory, env: { KASK_LISTEN_PORT: '0' } });
    try {
      await eventually(() => expect(watcher.stdout).toContain('"msg":"listening"'));
    } finally {
      watcher.signal('SIGINT');
    }
    // Resolves only when all processes have closed the standard output.
    expect(await watcher.exited).toBe(0);
  });
});

describe('Work on the Cassandra code', () => {
  let cluster: CassandraCluster;
  const forwarder = createServer((client) =>
    pipeline(client, connect(CQL_PORT, cluster.contactPoints[0]), client, () => undefined),
  );
  beforeAll(async () => {
    const yaml = { broadcast_rpc_address: '203.0.113.1' };
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 1 }, yaml });
    await once(forwarder.listen(0, '127.0.0.1'), 'listening');
  });
  afterAll(async () => {
    forwarder.close();
    await cluster?.stop();
  });

  it('uses the port and the datacenter of the node in docker-compose.yml', () => {
    const { cassandra } = parse(read('ops/compose/host.yaml')) as {
      cassandra: { hosts: string[]; port: number; local_dc: string };
    };
    const ports = [`${cassandra.hosts.join()}:${cassandra.port}:${CQL_PORT}`];
    expect(parse(read('docker-compose.yml'))).toMatchObject({
      services: { cassandra: { ports, environment: { CASSANDRA_DC: cassandra.local_dc } } },
    });
  });

  it('serves from a node that announces an unreachable address, also after the node restarts', async () => {
    const block = fencesOf(read('CONTRIBUTING.md')).find(
      ({ heading }) => heading === 'Work on the Cassandra code',
    );
    const bin = path.join(directory, 'bin');
    mkdirSync(bin);
    // The node and the forwarder replace the container.
    writeFileSync(path.join(bin, 'docker'), '#!/bin/sh\n', { mode: 0o755 });
    const terminal = inTerminal(`set -e\n${block?.text}`, {
      PATH: `${bin}:${process.env.PATH}`,
      KASK_CASSANDRA_PORT: String((forwarder.address() as AddressInfo).port),
    });
    const http = request(await terminal.shows(/Open (\S+)\/docs /));
    await patiently(() => http.get('/healthz/ready').expect(200));
    await http.post('/sessions/v1/key').send('value').expect(201);
    expect((await cluster.execute("SELECT key FROM sessions.values WHERE key = 'key'")).rows).toHaveLength(1);

    const node = cluster.nodes[0]!;
    await cluster.kill(node);
    await cluster.restart(node);
    await patiently(() => http.get('/sessions/v1/key').expect(200));
    await patiently(() => http.delete('/sessions/v1/key').expect(204));
    terminal.pressCtrlC();
    await terminal.exited;
  });
});
