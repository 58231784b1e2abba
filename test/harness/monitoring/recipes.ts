import { readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../repository.js';

/** Returns the text of a file in ops/prometheus, which operators copy into their own configuration. */
export function readRecipe(name: string): string {
  return readFileSync(path.join(REPOSITORY, 'ops/prometheus', name), 'utf8');
}
