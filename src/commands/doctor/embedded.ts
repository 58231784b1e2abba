import { type CheckResult, warn } from '../../config/check-result.js';
import type { Settings } from '../../config/settings.js';
import { EmbeddedAdmin } from '../../modules/storage/embedded/embedded-admin.js';
import { FIND_STORE } from '../command-line.js';
import { reportKeys } from './keys.js';

/** Checks the file of the embedded store and, if it is intact, the keys of its sessions. Creates no store. */
export async function checkEmbeddedStore(settings: Settings): Promise<CheckResult[]> {
  const admin = new EmbeddedAdmin(settings);
  const result = admin.checkFile();
  if (!result) return [warn(admin.file, 'does not exist', `if the service has run before, ${FIND_STORE}`)];
  return result.verdict === 'ok' ? [result, ...reportKeys(settings, await admin.inspectKeys())] : [result];
}
