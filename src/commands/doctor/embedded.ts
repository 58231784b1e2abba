import { existsSync, statSync } from 'node:fs';
import path from 'node:path';
import { type CheckResult, ok } from '../../config/check-result.js';
import type { Settings } from '../../config/settings.js';
import { checkRows, dataFile, findOpeningFault } from '../../modules/storage/embedded/file-check.js';

/** Reports whether the file of the embedded store can be opened and read. Does not create the store. */
export function checkEmbeddedFile({ embedded }: Settings): CheckResult[] {
  const directory = path.resolve(embedded.path);
  const fault = existsSync(directory) && findOpeningFault(directory);
  if (fault) return [fault];
  const file = dataFile(directory);
  const isCreated = existsSync(file) && statSync(file).size > 0;
  return [isCreated ? checkRows(directory) : ok(file, 'will be created at the first start')];
}
