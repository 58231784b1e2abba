import { statfsSync } from 'node:fs';
import { resolve } from 'node:path';
import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import { nearestExisting } from '../../config/files/files.js';
import type { Settings } from '../../config/settings.js';

const MIB = 1024 ** 2;
/** The embedded store refuses new sessions with less free space. */
const MIN_FREE_BYTES = 64 * MIB;
const ENOUGH_FREE_BYTES = 1024 * MIB;

export function checkDisk({ embedded }: Settings): CheckResult[] {
  const { bavail, bsize } = statfsSync(nearestExisting(resolve(embedded.path)));
  const freeBytes = bavail * bsize;
  const found = `${(freeBytes / MIB).toFixed(0)} MiB free for the embedded store`;
  if (freeBytes >= ENOUGH_FREE_BYTES) return [ok('disk', found)];
  const fix = 'free space, or set embedded.path to a larger disk';
  return [(freeBytes < MIN_FREE_BYTES ? fail : warn)('disk', found, fix)];
}
