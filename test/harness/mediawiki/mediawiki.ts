import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { ProcessReaper } from '../system/process-reaper.js';
import { type MediaWikiRelease, mediaWikiRelease } from './release.js';
import { runPhp } from '../clients/php.js';
import { WEB_USER, type WebHost } from '../clients/web-host.js';
import { REPOSITORY } from '../repository.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const LOGS = ['sessions.log', 'errors.log'];

export interface CoreClient {
  /** For example `http://127.0.0.1:8081/sessions/v1/`. */
  url: string;
  /** PUT is the default of the client, POST the documented configuration. */
  writeMethod?: 'PUT' | 'POST';
  serialization?: 'JSON' | 'PHP';
}

/** Settings of a wiki whose sessions are stored by MediaWiki's own client. */
export function coreClient({ url, writeMethod = 'POST', serialization = 'PHP' }: CoreClient): string {
  const headers = `'writeHeaders' => [ 'content-type' => 'application/octet-stream' ]`;
  const httpParams = `'httpParams' => [ 'writeMethod' => '${writeMethod}', ${headers} ],`;
  return `$wgObjectCaches['sessions'] = [
    'class' => 'RESTBagOStuff',
    'url' => '${url}',
    ${writeMethod === 'POST' ? httpParams : ''}
    'serialization_type' => '${serialization}',
    'hmac_key' => 'a key of the test wiki',
  ];
  $wgSessionCacheType = 'sessions';`;
}

/** Settings of a wiki whose sessions are stored by the extension in `clients/mediawiki`. */
export function kaskExtension({ url }: { url: string }): string {
  return `wfLoadExtension( 'Kask', '${REPOSITORY}/clients/mediawiki/extension.json' );
  $wgObjectCaches['sessions'] = [
    'class' => 'MediaWiki\\Extension\\Kask\\KaskBagOStuff',
    'url' => '${url}',
    'hmac_key' => 'a key of the test wiki',
  ];
  $wgSessionCacheType = 'sessions';`;
}

/** Result of a call, or the message of an exception before a request was sent. */
export interface ClientResult {
  result?: unknown;
  /** Error code of BagOStuff. 0 means success. */
  error?: number;
  refused?: string;
}

/** A MediaWiki on SQLite. It can be served with different session stores. */
export class MediaWiki {
  readonly id = 'testwiki';
  readonly admin = { name: 'Ada', password: 'correct horse battery staple' };
  url = '';
  private readonly servers: ChildProcess[] = [];
  private readonly reaper: ProcessReaper;

  private constructor(
    private readonly release: MediaWikiRelease,
    private readonly directory: string,
    private readonly host?: WebHost,
  ) {
    this.reaper = new ProcessReaper(directory);
  }

  /** With a host, the wiki runs as its user, from a copy of MediaWiki. The copy takes several seconds. */
  static async install(host?: WebHost): Promise<MediaWiki> {
    const release = await mediaWikiRelease();
    const wiki = host
      ? new MediaWiki(copyCode(release, host), host.newDirectory(), host)
      : new MediaWiki(release, temporaryDirectory());
    await wiki.runInstaller().catch((error: unknown) => {
      void wiki.remove();
      throw error;
    });
    return wiki;
  }

  /** Serves the wiki with these settings in PHP. Clears the logs. */
  async serve(settings: string): Promise<void> {
    await this.stop();
    for (const name of LOGS) rmSync(path.join(this.directory, name), { force: true });
    this.configure(settings);
    this.url = await this.addServer();
  }

  /** Starts one more server and returns its origin. Each server handles one request at a time. */
  async addServer(): Promise<string> {
    // Worker processes would survive a killed server.
    const args = [...this.phpOptions(), '-S', '127.0.0.1:0', '-t', this.release.directory];
    // Only root can run the resolver's command, so the user changes after it.
    const asUser = ['setpriv', `--reuid=${WEB_USER}`, `--regid=${WEB_USER}`, '--clear-groups'];
    const under = this.host ? [...this.host.resolver, ...asUser] : [];
    const [program, ...rest] = [...under, this.release.php, ...args];
    const server = spawn(program!, rest, {
      env: { ...process.env, ...this.environment() },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    this.servers.push(server);
    this.reaper.watch(this.servers.map(({ pid }) => pid as number));
    return originOf(server).catch(async (error: unknown) => {
      await this.stop();
      throw error;
    });
  }

  async stop(): Promise<void> {
    for (const server of this.servers.splice(0)) {
      if (server.exitCode !== null || server.signalCode !== null) continue;
      server.kill('SIGKILL');
      await once(server, 'exit');
    }
    this.reaper.watch([]);
  }

  /** Stops the server and removes the installation. */
  async remove(): Promise<void> {
    await this.stop();
    await this.reaper.finish();
  }

  /** Runs a statement in the database of `CACHE_DB`. */
  async runOnCache(statement: string): Promise<void> {
    const database = `sqlite:${path.join(this.directory, 'wikicache.sqlite')}`;
    await this.php(['-r', '(new PDO($argv[1]))->exec($argv[2]);', database, statement]);
  }

  /** Calls methods of the session store that the settings name. Each call is `[method, ...arguments]`. */
  async callClient(settings: string, calls: unknown[][]): Promise<ClientResult[]> {
    this.configure(settings);
    const script = this.harnessFile('rest-bag-o-stuff.php');
    return JSON.parse(await this.php([script], JSON.stringify(calls))) as ClientResult[];
  }

  /** Runs shell commands in the directory of MediaWiki as the user of the tests, and returns their output. */
  async runCommands(script: string): Promise<string> {
    const commands = `PATH=${this.directory}/bin:$PATH:/usr/sbin\n${script}`;
    const options = { cwd: this.release.directory, env: { ...process.env, ...this.environment() } };
    return (await promisify(execFile)('bash', ['-euc', commands], options)).stdout;
  }

  /** Warnings and errors of the session store's client since `serve()`. */
  sessionErrors(): string[] {
    return this.log('sessions.log').filter((line) => !/HTTP (start|complete): /.test(line));
  }

  /** Errors and exceptions of the wiki since `serve()`. */
  errors(): string[] {
    return this.log('errors.log');
  }

  private async runInstaller(): Promise<void> {
    const { directory, id, admin } = this;
    for (const name of ['bin', 'cache']) mkdirSync(path.join(directory, name));
    const php = `#!/bin/sh\nexec ${this.release.php} ${this.phpOptions().join(' ')} "$@"\n`;
    writeFileSync(path.join(directory, 'bin/php'), php, { mode: 0o755 });
    const place = ['--confpath', directory, '--dbtype', 'sqlite', '--dbpath', directory, '--dbname', id];
    const site = ['--server', 'http://127.0.0.1', '--scriptpath', '', '--skins', 'Vector'];
    const names = ['--pass', admin.password, 'Test wiki', admin.name];
    const installer = path.join(this.release.directory, 'maintenance/install.php');
    // Without this variable the installer would find a wiki that is already on the machine.
    const env = { MW_CONFIG_FILE: path.join(directory, 'LocalSettings.php') };
    await runPhp([installer, ...place, ...site, ...names], { program: this.release.php, env });
    this.host?.handOver(directory);
  }

  private php(args: string[], input?: string): Promise<string> {
    return runPhp([...this.phpOptions(), ...args], {
      program: this.release.php,
      env: this.environment(),
      user: this.host?.user,
      input,
    });
  }

  /**
   * Keeps compiled code for the next process of PHP. Compiling MediaWiki takes most of the time of a first
   * page.
   */
  private phpOptions(): string[] {
    const options = ['enable_cli=1', 'optimization_level=0', `file_cache=${this.directory}/cache`];
    return options.map((option) => `-dopcache.${option}`);
  }

  private environment(): Record<string, string> {
    return {
      MW_INSTALL_PATH: this.release.directory,
      MW_CONFIG_FILE: this.harnessFile('settings.php'),
      WIKI_DIRECTORY: this.directory,
      ...(this.host && { TMPDIR: this.directory }),
    };
  }

  private harnessFile(name: string): string {
    return path.join(this.host?.pathOfCopy(import.meta.dirname) ?? import.meta.dirname, name);
  }

  /** Writes the file that settings.php includes. */
  private configure(settings: string): void {
    const repository = this.host?.pathOfCopy(REPOSITORY) ?? REPOSITORY;
    const placed = settings.replaceAll(`'${REPOSITORY}/`, `'${repository}/`);
    writeFileSync(path.join(this.directory, 'SessionSettings.php'), `<?php\n${placed}\n`);
    this.host?.handOver(path.join(this.directory, 'SessionSettings.php'));
  }

  private log(name: string): string[] {
    const file = path.join(this.directory, name);
    return existsSync(file) ? readFileSync(file, 'utf8').split('\n').filter(Boolean) : [];
  }
}

/** Copies a release, the extension and the PHP files of the harness to a host. Returns the copied release. */
function copyCode({ php, directory }: MediaWikiRelease, host: WebHost): MediaWikiRelease {
  for (const each of [path.dirname(php), path.join(REPOSITORY, 'clients/mediawiki'), import.meta.dirname])
    host.copy(each);
  return { php: host.pathOfCopy(php), directory: host.pathOfCopy(directory) };
}

/** PHP writes its port to standard error. */
export async function originOf(server: ChildProcess): Promise<string> {
  let printed = '';
  server.stderr?.setEncoding('utf8').on('data', (text: string) => {
    if (printed.length < 10_000) printed += text;
  });
  const end = Date.now() + 20_000;
  while (Date.now() < end && server.exitCode === null) {
    const origin = /Development Server \((http:\S+)\) started/.exec(printed)?.[1];
    if (origin) return origin;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  throw new Error(`The PHP server did not start: ${printed}`);
}
