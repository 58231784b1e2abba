import { readFileSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import path from 'node:path';
import { installOnce } from './install-once.js';
import { temporaryDirectory } from './temporary-directory.js';

const cache = temporaryDirectory();

it('keeps one complete installation after a failed one and two parallel ones', async () => {
  const directory = path.join(cache, 'tool');
  const install = (target: string) => appendFile(path.join(target, 'program'), 'content');
  const fail = (target: string) => install(target).then(() => Promise.reject(new Error('offline')));
  await expect(installOnce(directory, fail)).rejects.toThrow('offline');
  await Promise.all([installOnce(directory, install), installOnce(directory, install)]);
  expect(readFileSync(path.join(directory, 'program'), 'utf8')).toBe('content');
});
