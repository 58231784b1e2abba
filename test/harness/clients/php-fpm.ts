import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { eventually } from '../poll.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

export interface FpmPage {
  status: number;
  /** The cookie that the page sets, as `name=value`. */
  cookie?: string;
  body: string;
}

/** PHP-FPM with one worker. Unlike PHP's own web server, it can lock settings with `php_admin_value`. */
export class PhpFpm {
  private constructor(
    private readonly directory: string,
    private readonly reaper: ProcessReaper,
  ) {}

  /** @param poolSettings lines for the configuration of the pool */
  static start(...poolSettings: string[]): Promise<PhpFpm> {
    return PhpFpm.startUnder([], poolSettings);
  }

  /** @param under a command that PHP-FPM runs under, such as `unshare --mount` */
  static async startUnder(under: string[], poolSettings: string[]): Promise<PhpFpm> {
    const directory = temporaryDirectory();
    const configuration = [
      '[global]',
      `error_log = ${directory}/fpm.log`,
      '[pool]',
      `listen = ${directory}/socket`,
      'pm = static',
      'pm.max_children = 1',
      `php_value[error_log] = ${directory}/php.log`,
      `php_value[session.save_path] = ${directory}`,
      ...poolSettings,
    ];
    writeFileSync(path.join(directory, 'fpm.conf'), `${configuration.join('\n')}\n`);
    writeFileSync(path.join(directory, 'php.log'), '');
    // Debian puts the release of PHP into the program's name.
    const program = readdirSync('/usr/sbin').find((name) => name.startsWith('php-fpm')) ?? 'php-fpm';
    const args = ['--nodaemonize', '--allow-to-run-as-root', '--fpm-config', `${directory}/fpm.conf`];
    const [command, ...rest] = [...under, path.join('/usr/sbin', program), ...args];
    const master = spawn(command!, rest, {
      detached: true,
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    const reaper = new ProcessReaper(directory);
    // The negative id stands for the process group, which includes the worker.
    reaper.watch([-(master.pid as number)]);
    await eventually(() => expect(existsSync(path.join(directory, 'socket'))).toBe(true));
    return new PhpFpm(directory, reaper);
  }

  /** PHP's error log. */
  get log(): string {
    return readFileSync(path.join(this.directory, 'php.log'), 'utf8');
  }

  /**
   * Runs the file `script`. Resolves after the end of the request, and rejects if the worker crashes.
   * With `form`, which is URL-encoded, the request is a POST.
   */
  async request(script: string, { uri = '/', cookie = '', form = '' } = {}): Promise<FpmPage> {
    const env = {
      REQUEST_METHOD: form ? 'POST' : 'GET',
      SCRIPT_FILENAME: script,
      REQUEST_URI: uri,
      QUERY_STRING: uri.split('?')[1],
      HTTP_COOKIE: cookie,
      ...(form && { CONTENT_TYPE: 'application/x-www-form-urlencoded', CONTENT_LENGTH: `${form.length}` }),
    };
    const args = ['-bind', '-connect', path.join(this.directory, 'socket')];
    const client = spawn('cgi-fcgi', args, { env, stdio: ['pipe', 'pipe', 'ignore'] });
    // The client can exit before it reads its input (EPIPE).
    client.stdin.on('error', () => {}).end(form);
    const output = await text(client.stdout);
    const [headers = '', body] = output.split('\r\n\r\n');
    if (body === undefined) throw new Error('PHP-FPM sent no response');
    const status = Number(/^Status: (\d+)/m.exec(headers)?.[1] ?? 200);
    return { status, cookie: /^Set-Cookie: ([^;]*)/im.exec(headers)?.[1], body };
  }

  async stop(): Promise<void> {
    await this.reaper.finish();
  }
}
