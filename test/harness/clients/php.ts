import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import path from 'node:path';
import { installFromCondaForge } from '../system/install-once.js';
import { REPOSITORY } from '../repository.js';

interface PhpOptions {
  program?: string;
  /** Variables in addition to those of this process. */
  env?: Record<string, string>;
  input?: string;
  /** Defaults to the user of the tests. */
  user?: { uid: number; gid: number };
}

/** Returns the path of PHP 8.5, which Debian does not have. The first call downloads it. */
export async function fetchPhp85(): Promise<string> {
  const directory = path.join(REPOSITORY, '.cache/php-8.5.9');
  // The package of PHP needs libcurl, but does not declare it.
  await installFromCondaForge(directory, ['php=8.5.9', 'libcurl']);
  return path.join(directory, 'env/bin/php');
}

/** Returns the variables with which PHP 8.5 uses this release of libcurl. The first call downloads it. */
export async function fetchLibcurl(version: string): Promise<Record<string, string>> {
  const directory = path.join(REPOSITORY, `.cache/libcurl-${version}`);
  // conda-forge's PHP and its latest libcurl need different releases of krb5, so they cannot share a folder.
  await installFromCondaForge(directory, [`libcurl==${version}`]);
  return { LD_PRELOAD: path.join(directory, 'env/lib/libcurl.so.4') };
}

/** Returns the key under which KaskSessionHandler stores a session. */
export function phpSessionKey(prefix: string, id = ''): string {
  return prefix + createHash('sha256').update(id).digest('hex');
}

/** Runs a PHP script and returns its output. */
export function runPhp(args: string[], options: PhpOptions = {}): Promise<string> {
  const { program = 'php', input = '', user } = options;
  return new Promise((resolve, reject) => {
    const environment = { ...user, env: { ...process.env, ...options.env }, maxBuffer: 64 * 1024 * 1024 };
    const php = execFile(program, args, environment, (error, stdout, stderr) => {
      if (error) reject(new Error(`php ${args[0]} failed: ${stdout}${stderr}`));
      else resolve(stdout);
    });
    // A script that reads no input may exit earlier (EPIPE).
    php.stdin?.on('error', () => {}).end(input);
  });
}
