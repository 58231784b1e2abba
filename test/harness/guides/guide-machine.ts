import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import path from 'node:path';
import { cassandraClassPath } from '../cassandra/jars.js';
import { CassandraCluster } from '../cassandra/cluster.js';
import { MODULES } from '../cassandra/jvm.js';
import { SUPERUSER } from '../cassandra/node-client.js';
import { CertificateAuthority } from '../http/certificates.js';
import { freePorts } from '../system/free-ports.js';
import { createFreshClone, runInClone } from './fresh-clone.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { blocksOf } from './manual-blocks.js';
import { requireJava } from '../system/prerequisites.js';
import { REPOSITORY } from '../repository.js';

/** The owner that stands for the user `kask`. Only root can give a file to another user. */
export const SERVICE_UID = userInfo().uid || 65_534;

/**
 * The environment for the commands of the manual: `kask`, `nodetool`, a Cassandra node with authentication, and replacements for
 * `cqlsh` and `systemctl`.
 */
export class GuideMachine {
  private readonly groups: number[] = [];

  private constructor(
    private readonly directory: string,
    private readonly cluster: CassandraCluster,
    private readonly names: ReadonlyMap<string, string>,
    private readonly reaper: ProcessReaper,
  ) {}

  static async open(): Promise<GuideMachine> {
    const directory = mkdtempSync(path.join(tmpdir(), 'kask-manual-'));
    const reaper = new ProcessReaper(directory);
    buildKask(path.join(directory, 'clone'));
    const [jmx, sessions, management] = (await freePorts(3)) as [number, number, number];
    const jvm = [`-Dcassandra.jmx.local.port=${jmx}`];
    const cluster = await CassandraCluster.start({ datacenters: { eqiad: 1 }, authentication: true, jvm });
    const [node] = cluster.nodes;
    if (!node) throw new Error('The cluster has no node');
    const names = new Map([
      ['/root/', path.join(directory, 'root/')],
      ['-o kask', `-o ${SERVICE_UID}`],
      ['/etc/kask', path.join(directory, 'etc')],
      ['/var/lib/kask', path.join(directory, 'lib')],
      ['/var/lib/cassandra', path.join(cluster.directory, node.name)],
      ['cassandra1.example.org', node.address],
      ['cassandra2.example.org', node.address],
      ['cassandra3.example.org', node.address],
      // With more replicas of system_auth, the only node would have no quorum for logins.
      ["'eqiad': 2}", "'eqiad': 1}"],
      ['sessions.example:8080', `sessions.example:${sessions}`],
      ['listen_port: 8080', `listen_port: ${sessions}`],
      ['localhost:9090', `localhost:${management}`],
      ['listen_port: 9090', `listen_port: ${management}`],
    ]);
    for (const name of ['bin', 'etc', 'lib', 'root']) mkdirSync(path.join(directory, name));
    await writePrograms(directory, node.address, jmx);
    writeFileSync(path.join(directory, 'etc/new.yaml'), configWithNewTable(node.address));
    writeCertificates(path.join(directory, 'root'));
    return new GuideMachine(directory, cluster, names, reaper);
  }

  /** Replaces the paths, ports and host names of the manual. */
  here(text: string): string {
    return [...this.names].reduce((replaced, [name, ours]) => replaced.replaceAll(name, ours), text);
  }

  /** Runs commands in bash, up to the first failure. Background processes end with the machine. */
  async run(script: string): Promise<{ status: number | null; output: string }> {
    const file = path.join(this.directory, 'output');
    const child = spawn('bash', ['-euo', 'pipefail', '-c', `exec >${file} 2>&1\n${this.here(script)}`], {
      cwd: this.directory,
      detached: true,
      stdio: 'ignore',
      env: { ...process.env, ...this.environment() },
    });
    this.groups.push(-(child.pid as number));
    this.reaper.watch(this.groups.filter(hasProcesses));
    const [status] = (await once(child, 'exit')) as [number | null];
    return { status, output: readFileSync(file, 'utf8') };
  }

  /** Log of the service. */
  get log(): string {
    const file = path.join(this.directory, 'log');
    return existsSync(file) ? readFileSync(file, 'utf8') : '';
  }

  /** Variables that a page exports. Each block runs in a shell of its own. */
  private environment(): Record<string, string> {
    return {
      PATH: `${path.join(this.directory, 'bin')}:${process.env.PATH}`,
      KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE: path.join(this.directory, 'etc/cassandra-password'),
      KASK_SHUTDOWN_DELAY_MS: '0',
    };
  }

  async close(): Promise<void> {
    this.reaper.watch(this.groups.filter(hasProcesses));
    await this.reaper.finish();
    await this.cluster.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Builds a fresh clone with the line of install.md that does so. The other lines of its block need root. */
function buildKask(clone: string): void {
  const lines = blocksOf('install.md').flatMap(({ script }) => script.split('\n'));
  const build = lines.find((line) => line.includes('npm ci'));
  if (!build) throw new Error('install.md does not build Kask');
  createFreshClone(clone);
  runInClone(clone, build.replace('/srv/kask', clone));
}

/** Whether a process group, given by its negative id, has processes. */
function hasProcesses(group: number): boolean {
  try {
    return process.kill(group, 0);
  } catch {
    return false;
  }
}

/** `nodetool` writes its history to the home directory. */
async function writePrograms(directory: string, address: string, jmx: number): Promise<void> {
  const quiet = path.join(directory, 'logback.xml');
  writeFileSync(quiet, '<configuration/>');
  const jvm = ['-Xmx128m', '-XX:TieredStopAtLevel=1', `-Duser.home=${directory}`, ...MODULES];
  const nodetool = ['org.apache.cassandra.tools.NodeTool', '-h', '127.0.0.1', '-p', String(jmx)];
  const logging = `-Dlogback.configurationFile=${quiet}`;
  const commands = {
    nodetool: [requireJava(), ...jvm, logging, '-cp', await cassandraClassPath(), ...nodetool],
    cqlsh: [
      'node',
      path.join(REPOSITORY, 'test/harness/cassandra/cqlsh.cjs'),
      address,
      ...Object.values(SUPERUSER),
    ],
  };
  for (const [name, command] of Object.entries(commands))
    writeProgram(directory, name, `exec '${command.join("' '")}' "$@"`);
  writeProgram(directory, 'systemctl', systemctl(directory));
  const config = path.join(directory, 'etc/config.yaml');
  writeProgram(
    directory,
    'kask',
    `exec '${path.join(directory, 'clone/dist/main.js')}' --config '${config}' "$@"`,
  );
}

function writeProgram(directory: string, name: string, script: string): void {
  writeFileSync(path.join(directory, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

/** A replacement for `systemctl` with `enable --now` and `restart`. The unit is always the service. */
function systemctl(directory: string): string {
  return `cd '${directory}'
stop() { kill "$(cat pid)" && while ps -o stat= -p "$(cat pid)" | grep -q '^[^Z]'; do sleep 0.1; done; }
start() {
  kask >>log 2>&1 </dev/null &
  echo $! >pid
}
case $1 in restart) stop && start;; enable) start;; *) exit 64;; esac`;
}

function configWithNewTable(host: string): string {
  return JSON.stringify({
    cassandra: {
      hosts: [host],
      keyspace: 'sessions',
      local_dc: 'eqiad',
      authentication: { username: 'kask_a' },
    },
    namespaces: { centralauth: { keys: ['global:*'], table: 'centralauth.values' } },
  });
}

/** Writes the current certificates, and in `new` their replacements. */
function writeCertificates(directory: string): void {
  const authority = CertificateAuthority.create(path.join(directory, 'authority'), 'An authority');
  const identity = { names: ['sessions.example'] };
  copyFileSync(authority.certificate, path.join(directory, 'ca.crt'));
  for (const folder of ['.', 'new']) {
    const { certificate, key } = authority.issueServer(`server-${folder}`, identity);
    mkdirSync(path.join(directory, folder), { recursive: true });
    copyFileSync(certificate, path.join(directory, folder, 'tls.crt'));
    copyFileSync(key, path.join(directory, folder, 'tls.key'));
  }
}
