import { existsSync, statfsSync } from 'node:fs';
import { resolve } from 'node:path';
import { nearestExisting, processLimit } from '../../config/files.js';
import type { Settings } from '../../config/settings.js';
import { OTHER_DESCRIPTORS } from '../../http/connection-limits.js';
import { fail, type Finding, ok, warn } from '../terminal.js';

/** The same version as `engines` in package.json. */
const OLDEST_NODE = [20, 19] as const;
const MIB = 1024 ** 2;
/** The embedded store refuses new sessions with less free space. */
const MIN_FREE_BYTES = 64 * MIB;
const ENOUGH_FREE_BYTES = 1024 * MIB;

export function nodeVersionFinding(): Finding {
  const { node } = process.versions;
  const [major = 0, minor = 0] = node.split('.').map(Number);
  const [oldestMajor, oldestMinor] = OLDEST_NODE;
  const isOld = major < oldestMajor || (major === oldestMajor && minor < oldestMinor);
  return isOld ? fail('Node.js', node, `use ${OLDEST_NODE.join('.')} or later`) : ok('Node.js', node);
}

export function openFilesFindings({ limits }: Settings, limit = processLimit('open files')): Finding[] {
  if (limit === undefined) return [];
  const needed = limits.connections + OTHER_DESCRIPTORS;
  const found = `at most ${limit} open files; limits.connections (${limits.connections}) needs ${needed}`;
  if (limit >= needed) return [ok('files', found)];
  const fix = `set ulimit -n ${needed} (LimitNOFILE in systemd), or a lower limits.connections`;
  return [warn('files', found, fix)];
}

export function poolFindings({ depool_file: file }: Settings): Finding[] {
  if (file === undefined) return [];
  return [
    existsSync(file) ? warn('pool', `depooled: ${file} exists`, 'run kask pool') : ok('pool', 'not depooled'),
  ];
}

export function diskFindings({ embedded }: Settings): Finding[] {
  const { bavail, bsize } = statfsSync(nearestExisting(resolve(embedded.path)));
  const freeBytes = bavail * bsize;
  const found = `${(freeBytes / MIB).toFixed(0)} MiB free for the embedded store`;
  if (freeBytes >= ENOUGH_FREE_BYTES) return [ok('disk', found)];
  return [
    (freeBytes < MIN_FREE_BYTES ? fail : warn)(
      'disk',
      found,
      'free space, or set embedded.path to a larger disk',
    ),
  ];
}
