import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { KaskProcess } from '../../harness/service/kask.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

interface LockedPackage {
  version: string;
  integrity: string;
  dev?: boolean;
}

interface BillOfMaterials {
  bomFormat: string;
  metadata: { component: { name: string; version: string } };
  components: { purl: string; hashes: { alg: string; content: string }[]; licenses: unknown[] }[];
}

const lock = JSON.parse(readFileSync(path.join(REPOSITORY, 'package-lock.json'), 'utf8')) as {
  packages: Record<string, LockedPackage>;
};
const build = readFileSync(path.join(REPOSITORY, 'nest-cli.json'), 'utf8');
/** Paths and lock entries of the production packages, and of the packages whose files the build copies. */
const shipped = Object.entries(lock.packages).filter(
  ([place, { dev }]) => place !== '' && (!dev || build.includes(`../${place}/`)),
);
const yaml = lock.packages['node_modules/yaml'] as LockedPackage;

// npm waits for a registry that does not respond.
jest.setTimeout(180_000);

describe('the supply chain', () => {
  let directory: string;
  const at = (...names: string[]): string => path.join(directory, ...names);
  beforeEach(() => (directory = temporaryDirectory()));

  describe('an installation', () => {
    it('loads no native code of a package', async () => {
      const kask = await KaskProcess.start({ storage: 'embedded' });
      expect((await fetch(kask.url('key'), { method: 'PUT', body: 'value' })).status).toBe(201);
      expect(await (await fetch(kask.url('key'))).text()).toBe('value');

      expect(readFileSync(`/proc/${kask.pid}/maps`, 'utf8')).not.toMatch(/\.node$/m);
      expect(await kask.stop()).toBe(0);

      const other = await KaskProcess.start({ cassandra: { hosts: ['sessionstore.invalid'] } });
      expect((await fetch(other.url('key'))).status).toBe(503);
      expect(readFileSync(`/proc/${other.pid}/maps`, 'utf8')).not.toMatch(/\.node$/m);
      expect(await other.stop()).toBe(0);
    });
  });

  describe('the checks of a release', () => {
    let registry: Server | undefined;
    afterEach(() => registry?.close());

    it('do not pass if the registry does not respond', async () => {
      const { code, lines } = await releaseChecks('http://127.0.0.1:9/');
      expect(code).toBe(1);
      expect(Object.keys(lines)).toEqual(['vulnerabilities', 'signatures', 'bill of materials']);
      expect(lines['vulnerabilities']).toMatch(/^not checked: .*ECONNREFUSED/);
      expect(lines['signatures']).toMatch(/^not checked: ./);
    });

    it('do not pass without a registry if npm is configured to work offline', async () => {
      const env = jest.replaceProperty(process, 'env', { ...process.env, npm_config_offline: 'true' });
      const { code, lines } = await releaseChecks('http://127.0.0.1:9/', 'vulnerabilities');
      env.restore();
      expect(code).toBe(1);
      expect(lines['vulnerabilities']).toMatch(/^not checked: ./);
    });

    it.each([
      ['404', 404, ''],
      ['a page of HTML', 200, '<html>log in first</html>'],
      ['no JSON', 200, ''],
    ])('do not pass if the registry answers with %s', async (_, status, body) => {
      const { code, lines } = await releaseChecks(
        await startRegistry(status, body),
        'vulnerabilities',
        'signatures',
      );
      expect(code).toBe(1);
      expect(lines['vulnerabilities']).toMatch(/^not checked: ./);
      expect(lines['signatures']).toMatch(/^not checked: ./);
    });

    it('fail for a vulnerable package', async () => {
      const advisory = {
        id: 1,
        title: 'bad',
        severity: 'low',
        vulnerable_versions: '*',
        url: 'https://example.org/1',
      };
      const origin = await startRegistry(200, JSON.stringify({ yaml: [advisory] }), {
        '/yaml': { name: 'yaml', versions: { [yaml.version]: { name: 'yaml', version: yaml.version } } },
      });
      const { code, lines } = await releaseChecks(origin, 'vulnerabilities');
      expect(code).toBe(1);
      expect(lines['vulnerabilities']).toMatch(/^failed: .*\byaml\b/);
    });

    it('pass without known vulnerabilities', async () => {
      const { lines } = await releaseChecks(await startRegistry(200, '{}'), 'vulnerabilities');
      const all = Object.keys(lock.packages).length - 1;
      expect(lines['vulnerabilities']).toBe(`passed: no known vulnerabilities in ${all} packages`);
    });

    it('write a bill of materials with the digest and license of every shipped package', async () => {
      const { lines } = await releaseChecks('http://127.0.0.1:9/', 'bill of materials');
      expect(lines['bill of materials']).toMatch(/^passed: \d+ packages in /);
      const { bomFormat, metadata, components } = JSON.parse(
        readFileSync(at('sbom.json'), 'utf8'),
      ) as BillOfMaterials;
      expect(bomFormat).toBe('CycloneDX');
      expect(metadata.component).toMatchObject({ name: 'kask' });
      const listed = components.map(({ purl, hashes }) => [purl, hashes[0]?.alg, hashes[0]?.content]);
      const wanted = shipped.map(([place, { version, integrity }]) => [
        `pkg:npm/${place.split('node_modules/').at(-1)?.replace('@', '%40')}@${version}`,
        'SHA-512',
        Buffer.from(integrity.slice('sha512-'.length), 'base64').toString('hex'),
      ]);
      expect(new Set(listed.map(String))).toEqual(new Set(wanted.map(String)));
      expect(components.filter(({ licenses }) => licenses.length === 0)).toEqual([]);
    });

    async function releaseChecks(
      origin: string,
      ...checks: string[]
    ): Promise<{ code: number; lines: Record<string, string> }> {
      const script = path.join(REPOSITORY, 'scripts/release-checks.js');
      const { code, stdout } = await run(process.execPath, [script, at('sbom.json'), ...checks], {
        env: { ...process.env, npm_config_registry: origin, npm_config_cache: at('cache') },
      });
      const lines = stdout
        .trim()
        .split('\n')
        .map((line) => line.split(/: (.*)/, 2) as [string, string]);
      return { code, lines: Object.fromEntries(lines) };
    }

    /**
     * Starts a registry that gives the same answer to all requests, except for the metadata of some packages.
     */
    async function startRegistry(
      status: number,
      body: string,
      metadata: Record<string, unknown> = {},
    ): Promise<string> {
      registry = createServer((request, response) => {
        request.resume();
        const known = metadata[request.url ?? ''];
        response.writeHead(known ? 200 : status).end(known ? JSON.stringify(known) : body);
      }).listen(0, '127.0.0.1');
      await new Promise((resolve) => registry?.once('listening', resolve));
      return `http://127.0.0.1:${(registry.address() as AddressInfo).port}/`;
    }
  });
});

function run(
  command: string,
  args: string[],
  options: { cwd?: string; env?: NodeJS.ProcessEnv },
): Promise<{ code: number; stdout: string }> {
  return new Promise((resolve) => {
    const child = execFile(command, args, options, (_error, stdout) =>
      resolve({ code: child.exitCode ?? 1, stdout }),
    );
  });
}
