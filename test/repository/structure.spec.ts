import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../harness/repository.js';

// `npm run check` enforces the imports between folders, and the size of files and functions.

const CASSANDRA = 'src/modules/storage/cassandra';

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

it('the top of cassandra/ has only the stores, the clock and the entries, and folders for the rest', () => {
  const cwd = path.join(REPOSITORY, CASSANDRA);
  expect(globSync('*.ts', { cwd }).filter((file) => !/^cassandra[.-]|clock/.test(file))).toEqual([]);
  expect(globSync('{failover,deletes,statements}', { cwd })).toHaveLength(3);
});

it.each([
  ['reserves memory', 'src/http/server/connections/connection.ts', /\.reserve\w*\(/],
  ['reads a body', 'src/http/server/connections/connection.ts', /\.on\('data'/],
  ['reads a certificate', 'src/http/server/connections/connection.ts', /getPeer\w*Certificate\(/],
  ['searches for nodes', `${CASSANDRA}/connection/cluster-connection.service.ts`, /findContactPoints\(/],
  ['prepares statements', `${CASSANDRA}/connection/cluster-connection.service.ts`, /prepareStatements\(/],
  ['reads the replication', `${CASSANDRA}/connection/cluster-connection.service.ts`, /readKeyspace\(/],
  ['gives advice', `${CASSANDRA}/errors/classification.ts`, /connectionFix\(|explainConnectError\(/],
])('the code that %s is not in %s', (_, file, code) => {
  expect(filesWith(/./)).toContain(file);
  expect(filesWith(code)).not.toHaveLength(0);
  expect(filesWith(code)).not.toContain(file);
});
