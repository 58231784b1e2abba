import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { sharedCassandra, uniqueKeyspace } from '../../harness/cassandra/shared-cluster.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { originOf } from '../../harness/mediawiki/mediawiki.js';
import { mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { pythonProgram } from '../../harness/system/python-program.js';
import { REPOSITORY } from '../../harness/repository.js';
import { requestCounts } from '../../harness/monitoring/metrics.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(180_000);

interface Service {
  ports?: string[];
  command?: string[];
  environment?: Record<string, string>;
  volumes?: string[];
  depends_on?: Record<string, { condition: string }>;
  healthcheck?: unknown;
}

const execute = promisify(execFile);
const COMPOSE = path.join(REPOSITORY, 'docker-compose.yml');
const MAIN = path.join(REPOSITORY, 'dist/main.js');
const CONFIG = path.join(REPOSITORY, 'ops/compose/kask.yaml');
const LOG_IN = path.join(REPOSITORY, 'ops/compose/mediawiki/log-in.sh');
const CONTRIBUTING = readFileSync(path.join(REPOSITORY, 'CONTRIBUTING.md'), 'utf8');
const LINKS = [...CONTRIBUTING.matchAll(/http:\/\/localhost:\d+[\w/]*/g)].map(([link]) => new URL(link));
const { services } = parse(readFileSync(COMPOSE, 'utf8'), { merge: true }) as {
  services: Record<string, Service>;
};

// The images cannot be pulled here, so the tests run the programs of this machine with the configuration of
// each service.
describe('docker-compose.yml', () => {
  it('is valid', async () => {
    const check = await pythonProgram('check-jsonschema==0.40.0', 'check-jsonschema');
    const { stdout } = await execute(check, ['--builtin-schema', 'vendor.compose-spec', COMPOSE]);
    expect(stdout).toContain('ok -- validation done');
  });

  it('publishes ports only on loopback', () => {
    const published = Object.values(services).flatMap(({ ports = [] }) => ports);
    expect(published.filter((each) => !each.startsWith('127.0.0.1:'))).toEqual([]);
  });

  it('gets files with Unix line endings from a checkout on Windows', async () => {
    const files = ['ops/compose/mediawiki/start.sh', 'Dockerfile', 'src/main.ts'];
    for (const file of files) {
      const checkOut = ['-c', 'core.autocrlf=true', 'cat-file', '--filters', `HEAD:${file}`];
      const { stdout } = await execute('git', checkOut, { cwd: REPOSITORY });
      expect({ file, hasCrlf: stdout.includes('\r\n') }).toEqual({ file, hasCrlf: false });
    }
  });

  it('mounts existing files', () => {
    const mounted = Object.values(services).flatMap(({ volumes = [] }) => volumes);
    const files = mounted.filter((each) => each.startsWith('./')).map((each) => each.split(':')[0] as string);
    expect(files.filter((file) => !existsSync(path.join(REPOSITORY, file)))).toEqual([]);
  });

  it('waits only for services with a health check', () => {
    const waits = Object.values(services).flatMap(({ depends_on = {} }) => Object.entries(depends_on));
    const unhealthy = waits.filter(
      ([name, { condition }]) => condition === 'service_healthy' && !services[name]?.healthcheck,
    );
    expect(unhealthy).toEqual([]);
  });
});

describe('Prometheus', () => {
  it('accepts its configuration and the rules', async () => {
    const directory = temporaryDirectory();
    for (const mount of services['prometheus']?.volumes ?? []) {
      const [file = '', place = ''] = mount.split(':');
      cpSync(path.join(REPOSITORY, file), path.join(directory, path.basename(place)));
    }
    const { stdout } = await execute('promtool', ['check', 'config', path.join(directory, 'prometheus.yml')]);
    expect(stdout).toMatch(/SUCCESS: .*prometheus\.yml is valid/);
    expect(stdout).toMatch(/SUCCESS: \d+ rules found/);
  });
});

describe('the service', () => {
  let kask: KaskProcess;
  const { hosts, port } = sharedCassandra();
  let keyspace: Awaited<ReturnType<typeof uniqueKeyspace>>;
  let env: Record<string, string>;

  beforeAll(async () => {
    // The schema command creates the keyspace again.
    keyspace = await uniqueKeyspace();
    await keyspace.drop();
    env = {
      KASK_CASSANDRA_HOSTS: hosts.join(','),
      KASK_CASSANDRA_PORT: String(port),
      KASK_CASSANDRA_KEYSPACE: keyspace.name,
      KASK_LISTEN_ADDRESS: '127.0.0.1',
      KASK_LISTEN_PORT: '0',
      KASK_MANAGEMENT_LISTEN_ADDRESS: '127.0.0.1',
      KASK_MANAGEMENT_LISTEN_PORT: '0',
    };
  });
  afterAll(async () => {
    await kask?.stop();
    await keyspace?.drop();
  });

  it('accepts its configuration', async () => {
    const { stdout } = await execute(MAIN, ['--config', CONFIG, '--check-config']);
    const warnings = stdout.split('\n').filter((line) => line.startsWith('# warning'));
    expect(warnings).toEqual([expect.stringMatching(/authentication: none: every client/)]);
  });

  it('serves after the schema command has created its tables', async () => {
    const { command = [] } = services['schema'] as Service;
    const { stdout } = await execute(MAIN, [...command, '--config', CONFIG], {
      env: { ...process.env, ...env },
    });
    expect(stdout.match(/\w+(?=": created$)/gm)).toEqual([keyspace.name, 'values', 'kask_metadata']);
    kask = await KaskProcess.start({}, { env, program: () => [MAIN, '--config', CONFIG] });
    expect((await fetch(kask.url('key'), { method: 'POST', body: 'value' })).status).toBe(201);
    expect(await (await fetch(kask.url('key'))).text()).toBe('value');
  });

  it('serves the documented links', async () => {
    const origins = { 8080: kask.origin, 8081: kask.management };
    for (const [port, origin] of Object.entries(origins)) {
      const { pathname } = LINKS.find((link) => link.port === port) as URL;
      const { status } = await fetch(`${origin}${pathname}`);
      expect({ pathname, status }).toEqual({ pathname, status: 200 });
    }
  });

  it('receives all kinds of requests from the traffic program, until SIGTERM', async () => {
    const traffic = path.join(REPOSITORY, 'ops/compose/traffic.mjs');
    const child = spawn(process.execPath, [traffic, kask.url('')], { stdio: 'inherit' });
    const exited = once(child, 'exit');
    const wanted = ['DELETE 204', 'GET 200', 'GET 404', 'POST 201'];
    let seen: string[] = [];
    try {
      for (let second = 0; second < 60 && seen.length < wanted.length; second++) {
        await sleep(1_000);
        seen = Object.keys(await requestCounts(kask)).filter((each) => wanted.includes(each));
      }
    } finally {
      child.kill();
    }
    expect(seen.sort()).toEqual(wanted);
    // An exit code shows that the program has a handler, which process 1 of a container needs.
    expect(await exited).toEqual([0, null]);
  });
});

describe('the wiki', () => {
  const NAME = 'Ada';
  const PASSWORD = 'correct horse battery staple';
  const directory = temporaryDirectory();
  let reaper: ProcessReaper;
  let kask: KaskProcess;
  let served: ChildProcess;
  let url: string;
  let leftByInstaller: string[];

  beforeAll(async () => {
    reaper = new ProcessReaper(directory);
    kask = await KaskProcess.start({ storage: 'embedded' });
    mkdirSync(path.join(directory, 'tmp'));
    url = await serveWiki();
    leftByInstaller = readdirSync(path.join(directory, 'tmp'));
  });
  afterAll(async () => {
    await kask?.stop();
    await reaper?.finish();
  });

  // In the container the installer is root, and the web server could not open these files.
  it('has no files of the installer in the temporary directory', () => {
    expect(leftByInstaller).toEqual([]);
  });

  it('stores the session of its administrator in the service', async () => {
    const user = new WikiUser({ url, id: 'wiki' });
    const page = await user.logIn(NAME, PASSWORD);
    expect(page).toMatchObject({ status: 200, userName: NAME });
    const session = await fetch(kask.url(user.sessionKey()));
    expect(await session.text()).toContain('wsUserName');
  });

  it('passes the login check of the CI workflow', async () => {
    expect((await execute(LOG_IN, [url])).stdout).toContain('"status": "PASS"');
  });

  it('is installed only once', async () => {
    served.kill('SIGKILL');
    const made = statSync(path.join(directory, 'LocalSettings.php')).mtimeMs;
    url = await serveWiki();
    expect(statSync(path.join(directory, 'LocalSettings.php')).mtimeMs).toBe(made);
    expect((await new WikiUser({ url, id: 'wiki' }).logIn(NAME, PASSWORD)).userName).toBe(NAME);
  });

  it('shows the outage page of the extension', async () => {
    const user = new WikiUser({ url, id: 'wiki' });
    await user.logIn(NAME, PASSWORD);
    await kask.stop();
    expect((await user.read('Main Page')).status).toBe(503);
  });

  it('fails the login check of the CI workflow without the service', async () => {
    await kask.stop();
    await expect(execute(LOG_IN, [url])).rejects.toMatchObject({ code: expect.any(Number) });
  });

  async function serveWiki(): Promise<string> {
    const release = await mediaWikiRelease();
    const place = path.join(REPOSITORY, 'ops/compose/mediawiki');
    served = spawn('bash', [`${place}/start.sh`, 'php', '-S', '127.0.0.1:0', '-t', release.directory], {
      env: {
        ...process.env,
        ...services['mediawiki']?.environment,
        PATH: `${path.dirname(release.php)}:${process.env['PATH']}`,
        TMPDIR: path.join(directory, 'tmp'),
        MW_INSTALL_PATH: release.directory,
        MW_CONFIG_FILE: `${place}/LocalSettings.php`,
        WIKI_DIRECTORY: directory,
        WIKI_EXTENSION: mountedAt(services['mediawiki']?.environment?.['WIKI_EXTENSION']),
        WIKI_SESSIONS_URL: kask.url(''),
      },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    reaper.watch([served.pid as number]);
    return originOf(served);
  }

  function mountedAt(place: string | undefined): string {
    const mounts = services['mediawiki']?.volumes?.map((mount) => mount.split(':'));
    return path.join(REPOSITORY, mounts?.find(([, target]) => target === place)?.[0] ?? 'not mounted');
  }
});
