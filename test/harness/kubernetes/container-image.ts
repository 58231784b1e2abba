import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import { nodeRelease } from '../system/node-release.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { KaskProcess } from '../service/kask.js';
import { REPOSITORY } from '../repository.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const IMAGE = 'localhost/kask';
const BASE = 'localhost/node';
const CACHE = path.join(REPOSITORY, '.cache/image');
const AUTHORITIES = '/etc/ssl/certs/ca-certificates.crt';
/** The security context of the chart. */
const CONFINED = [
  '--read-only',
  '--read-only-tmpfs=false',
  '--cap-drop=all',
  '--security-opt=no-new-privileges',
];
const RUN = ['run', '--rm', '--network=host', '--ulimit=nofile=1024:1024', '--ulimit=nproc=1024:1024'];

const execute = promisify(execFile);

/** Part of the output of `podman image inspect`. */
export interface ImageConfig {
  User: string;
  Env: string[];
  WorkingDir: string;
  Entrypoint: string[];
  StopSignal: string;
  Labels: Record<string, string>;
}

/** Builds the Dockerfile with this working tree, on a local base image: nothing is pulled from a registry. */
export class ContainerImage {
  /** Path at which its file system is mounted. */
  root = '';
  /** Warnings of buildah about the Dockerfile. */
  warnings: string[] = [];

  private constructor(
    private readonly directory: string,
    private readonly storage: string[],
    private readonly reaper: ProcessReaper,
  ) {}

  static async build(buildArguments: Record<string, string>): Promise<ContainerImage> {
    // Only the reaper may remove this directory, because the image has to be unmounted first.
    const directory = mkdtempSync(path.join(tmpdir(), 'kask-image-'));
    const storage = await storageIn(directory);
    const leave = `${podmanOn(storage).join(' ')} rm --all --force --time 0; buildah ${storage.join(' ')} umount --all`;
    const image = new ContainerImage(directory, storage, new ProcessReaper(directory, leave));
    await image.make(buildArguments).catch(async (error: unknown) => {
      await image.remove();
      throw error;
    });
    return image;
  }

  async config(): Promise<ImageConfig> {
    const [found] = JSON.parse(await this.podman('image', 'inspect', IMAGE)) as { Config: ImageConfig }[];
    return (found as { Config: ImageConfig }).Config;
  }

  /**
   * Starts the service in a container. It can write to its embedded store in memory, and with Cassandra to no
   * file.
   */
  start(
    settings: Record<string, unknown>,
    { config = '/etc/kask/config.yaml', command = [] as string[] } = {},
  ): Promise<KaskProcess> {
    const name = `kask-${randomBytes(6).toString('hex')}`;
    const podman = podmanOn(this.storage);
    return KaskProcess.start(
      { embedded: { path: '/data' }, ...settings },
      {
        program: (file) => {
          const mounts = [`--volume=${file}:${config}:ro`];
          if (settings.storage === 'embedded') mounts.push('--tmpfs=/data:mode=1777');
          return [...podman, ...RUN, ...CONFINED, `--name=${name}`, ...mounts, IMAGE, ...command];
        },
        lastCommand: `${podman.join(' ')} rm --force --time 0 ${name}`,
        startTimeoutMs: 120_000,
      },
    );
  }

  /**
   * Starts the service with a documented `docker run` command, which mounts /etc/kask and ends with the name
   * of the image.
   */
  startAs(command: string, settings: Record<string, unknown>): Promise<KaskProcess> {
    const name = `kask-${randomBytes(6).toString('hex')}`;
    const podman = podmanOn(this.storage);
    const directory = temporaryDirectory();
    // The user of the image has to read it.
    chmodSync(directory, 0o755);
    const documented = command.replace('/etc/kask:', `${directory}:`).split(' ').slice(2);
    return KaskProcess.start(settings, {
      directory,
      program: () => [...podman, ...RUN, `--name=${name}`, ...documented],
      lastCommand: `${podman.join(' ')} rm --force --time 0 ${name}`,
      startTimeoutMs: 120_000,
    });
  }

  /** Runs a program of the image and returns its output. */
  run(program: string, ...args: string[]): Promise<string> {
    return this.podman(...RUN, ...CONFINED, `--entrypoint=${program}`, IMAGE, ...args);
  }

  async remove(): Promise<void> {
    await this.reaper.finish();
  }

  private async make(buildArguments: Record<string, string>): Promise<void> {
    const dockerfile = readFileSync(path.join(REPOSITORY, 'Dockerfile'), 'utf8');
    const [, version = '', suite = ''] = /^FROM \S+:([\d.]+)-(\w+)-slim /m.exec(dockerfile) ?? [];
    await this.podman('import', await baseOf(version, suite), BASE);
    const given = Object.entries(buildArguments);
    // The default format, OCI, ignores SHELL: a failing command would not fail the build, as it does with
    // Docker.
    const { stderr } = await execute(
      'buildah',
      [...this.storage, 'bud', '--format=docker', '--isolation=chroot', `--from=${BASE}`, `--tag=${IMAGE}`]
        .concat(given.map(([name, value]) => `--build-arg=${name}=${value}`))
        .concat(await this.packageSources(), REPOSITORY),
      { maxBuffer: 16_777_216 },
    );
    this.warnings = stderr.split('\n').filter((line) => line.includes('level=warning'));
    const container = await this.buildah('from', IMAGE);
    this.root = await this.buildah('mount', container);
  }

  /** Gives npm in the build the registry and the package cache of this machine. */
  private async packageSources(): Promise<string[]> {
    const npmConfig = async (name: string): Promise<string> =>
      (await execute('npm', ['config', 'get', name], { cwd: tmpdir() })).stdout.trim();
    const npmrc = path.join(this.directory, 'npmrc');
    const authorities = existsSync(AUTHORITIES) ? [`${AUTHORITIES}:/npm-authorities.crt:ro`] : [];
    const trust = authorities.length > 0 ? 'cafile=/npm-authorities.crt\n' : '';
    writeFileSync(
      npmrc,
      `registry=${await npmConfig('registry')}\ncache=/npm-cache\nprefer-offline=true\n${trust}`,
    );
    return [`${npmrc}:/root/.npmrc:ro`, `${await npmConfig('cache')}:/npm-cache`, ...authorities].map(
      (each) => `--volume=${each}`,
    );
  }

  private async podman(...args: string[]): Promise<string> {
    const [program = '', ...options] = podmanOn(this.storage);
    return (await execute(program, [...options, ...args])).stdout.trim();
  }

  private async buildah(...args: string[]): Promise<string> {
    return (await execute('buildah', [...this.storage, ...args])).stdout.trim();
  }
}

/** Options for image storage of its own. Uses overlay if the file system supports it, else the slower vfs. */
async function storageIn(directory: string): Promise<string[]> {
  const [layered, copied] = ['overlay', 'vfs'].map((driver) => [
    `--root=${directory}/${driver}`,
    `--runroot=${directory}/run-${driver}`,
    `--storage-driver=${driver}`,
  ]) as [string[], string[]];
  return execute('buildah', [...layered, 'info']).then(
    () => layered,
    () => copied,
  );
}

function podmanOn(storage: string[]): string[] {
  return ['podman', ...storage, '--cgroup-manager=cgroupfs', '--runtime=runc'];
}

/** Returns a root file system like that of the base image in the Dockerfile. Creates it the first time. */
async function baseOf(version: string, suite: string): Promise<string> {
  const base = path.join(CACHE, `node-${version}-${suite}.tar`);
  if (existsSync(base)) return base;
  mkdirSync(CACHE, { recursive: true });
  const scratch = mkdtempSync(`${base}-`);
  const local = path.join(scratch, 'root/usr/local');
  const npm = path.join((await execute('npm', ['root', '--global'])).stdout.trim(), 'npm');
  cpSync(await nodeRelease(version), path.join(local, 'bin/node'));
  cpSync(npm, path.join(local, 'lib/node_modules/npm'), { recursive: true });
  symlinkSync('../lib/node_modules/npm/bin/npm-cli.js', path.join(local, 'bin/npm'));
  const copyIn = `--customize-hook=copy-in ${local} /usr`;
  await execute('mmdebstrap', ['--quiet', '--variant=apt', copyIn, suite, `${scratch}/base.tar`]);
  renameSync(`${scratch}/base.tar`, base);
  rmSync(scratch, { recursive: true });
  return base;
}
