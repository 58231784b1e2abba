import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { manifest } from '../../../src/config/build-info.js';
import { installOnce } from './install-once.js';
import { REPOSITORY } from '../repository.js';

export const IMAGE_RELEASE = readFileSync(path.join(REPOSITORY, '.nvmrc'), 'utf8').trim();
/** The oldest release that Kask supports, and that of its image. */
export const RELEASES = [manifest.engines.node.replace('>=', ''), IMAGE_RELEASE];

/** The npm package with the binary of Node.js for this platform. */
const PACKAGE = `node-${process.platform}-${process.arch}`;

/** Returns the path of a Node.js binary, such as release `26.15.1`. Downloads it the first time. */
export async function nodeRelease(release: string): Promise<string> {
  const prefix = path.join(REPOSITORY, `.cache/node-${release}`);
  const binary = path.join(prefix, 'node_modules', PACKAGE, 'bin/node');
  const options = ['--no-save', '--no-audit', '--no-fund', '--ignore-scripts'];
  await installOnce(prefix, (target) =>
    promisify(execFile)('npm', ['install', '--prefix', target, ...options, `${PACKAGE}@${release}`]),
  );
  return binary;
}
