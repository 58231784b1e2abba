import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

/**
 * Fills `directory` with `install` unless it exists. A parallel or interrupted installation leaves no
 * incomplete files there.
 */
export async function installOnce(
  directory: string,
  install: (target: string) => Promise<unknown>,
): Promise<void> {
  if (existsSync(directory)) return;
  mkdirSync(path.dirname(directory), { recursive: true });
  const target = mkdtempSync(`${directory}.`);
  try {
    await install(target);
    // A link, because a virtual environment of Python cannot be moved.
    symlinkSync(path.basename(target), directory);
  } catch (error) {
    rmSync(target, { recursive: true, force: true });
    // Another suite may have finished first.
    if (!existsSync(directory)) throw error;
  }
}

/** Installs packages once. Their programs are in `env/bin` below `directory`. */
export function installFromCondaForge(directory: string, packages: string[]): Promise<void> {
  return installOnce(directory, (target) => {
    const directories = ['--root-prefix', target, '--prefix', path.join(target, 'env')];
    const source = ['--override-channels', '--channel', 'conda-forge', ...packages];
    return promisify(execFile)('micromamba', ['create', '--yes', '--quiet', ...directories, ...source]);
  });
}
