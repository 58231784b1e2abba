import { existsSync } from 'node:fs';
import path from 'node:path';
import { type CheckResult, warn } from '../../config/check-result.js';
import type { Settings } from '../../config/settings.js';
import {
  checkRows,
  dataFileBytes,
  FIND_STORE,
  findOpeningFault,
} from '../../modules/storage/embedded/file-check.js';
import { dataFile } from '../../modules/storage/embedded/paths.js';

/** The size of a large session. A disk without room for it counts as full, although smaller ones may fit. */
const ROOM_BYTES = 1024 * 1024;

/** Reports whether the file of the embedded store can be read, and has room to grow. Creates no store. */
export function checkEmbeddedFile({ embedded }: Settings): CheckResult[] {
  const directory = path.resolve(embedded.path);
  const fault = existsSync(directory) && findOpeningFault(directory);
  if (fault) return [fault];
  if (dataFileBytes(directory) > 0) return [checkRows(directory, ROOM_BYTES)];
  return [warn(dataFile(directory), 'does not exist', `if the service has run before, ${FIND_STORE}`)];
}
