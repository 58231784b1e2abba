import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../harness/repository.js';

// `npm run check` enforces the imports between folders, and the size of files and functions.

/** Returns the source files that contain a pattern. */
function filesWith(pattern: RegExp): string[] {
  return globSync('src/**/*.ts', { cwd: REPOSITORY, exclude: ['**/*.spec.ts'] })
    .filter((file) => pattern.test(readFileSync(path.join(REPOSITORY, file), 'utf8')))
    .sort();
}

it('only the Exchange and the options of routes extend the types of Fastify', () => {
  expect(filesWith(/declare module 'fastify'/)).toEqual([
    'src/http/exchange.ts',
    'src/http/routes/served-on.decorator.ts',
  ]);
});

it('only ReloadService polls the watches of files', () => {
  expect(filesWith(/watch\.poll\(/i)).toEqual(['src/config/reload/reload.service.ts']);
});
