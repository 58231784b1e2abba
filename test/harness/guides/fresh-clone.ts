import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import path from 'node:path';
import ignore from 'ignore';
import { REPOSITORY } from '../repository.js';

/**
 * Copies the repository without its ignored files, so that the test of a guide cannot rely on an earlier
 * build. Does not run git, because the tests also have to pass in an unpacked archive.
 */
export function createFreshClone(directory: string): void {
  const ignored = ignore()
    .add(readFileSync(path.join(REPOSITORY, '.gitignore'), 'utf8'))
    .add('.git');
  // With the slash, the patterns for directories match too.
  const filter = (file: string) =>
    file === REPOSITORY || !ignored.ignores(`${path.relative(REPOSITORY, file)}/`);
  cpSync(REPOSITORY, directory, { recursive: true, filter });
}

/**
 * Runs commands of a guide in a fresh clone, and returns their output. A link replaces `npm ci`, which takes
 * a minute. The build in image.e2e-spec.ts runs that command.
 */
export function runInClone(clone: string, script: string): string {
  const link = `ln -sfn '${path.join(REPOSITORY, 'node_modules')}' node_modules`;
  return execFileSync('bash', ['-euo', 'pipefail', '-c', script.replaceAll('npm ci', link)], {
    cwd: clone,
    env: { ...process.env, npm_config_offline: 'true', npm_config_audit: 'false' },
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  });
}
