import { execFileSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from './repository.js';

/** Copies the repository without its ignored files, so that the test of a guide cannot rely on an earlier build. */
export function createFreshClone(directory: string): void {
  const list = ['ls-files', '--cached', '--others', '--exclude-standard'];
  const files = execFileSync('git', list, { cwd: REPOSITORY, encoding: 'utf8' }).trim().split('\n');
  for (const file of files) cpSync(path.join(REPOSITORY, file), path.join(directory, file));
}

/**
 * Runs commands of a guide in a fresh clone, and returns their output. A link replaces `npm ci`, which takes a minute.
 * The build in image.e2e-spec.ts runs that command.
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
