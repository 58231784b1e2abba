// Bundles the compiled sources and their packages into dist/ (ADR 0019). Also writes the code cache, and the date and host of
// the build, which SOURCE_DATE_EPOCH and BUILD_HOST make reproducible.
import { spawnSync } from 'node:child_process';
import { chmodSync, copyFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { build } from 'esbuild';

const EXTERNAL = [
  'lmdb', // has native code
  // Fastify would load them for JSON schemas and for tests, which Kask does not use.
  '@fastify/ajv-compiler',
  '@fastify/fast-json-stringify-compiler',
  'light-my-request',
  // Nest would load them for functions that Kask does not use. Only the first is installed.
  'file-type',
  'class-transformer',
  '@fastify/multipart',
  '@fastify/static',
  '@fastify/view',
  '@nestjs/microservices',
  '@nestjs/platform-express',
  '@nestjs/websockets',
];

// Packages load these modules for DataStax Astra, object mapping, exemplars and validation pipes, which Kask does not use.
const EMPTIED =
  /node_modules.(adm-zip|cassandra-driver.lib.mapping|@opentelemetry.api|class-validator.cjs.index)[\\/.]/;
const emptyModules = {
  name: 'empty-modules',
  setup: ({ onLoad }) => onLoad({ filter: EMPTIED }, () => ({ contents: '' })),
};

const BANNER = [
  // The sources are modules, which are always strict.
  "'use strict';",
  // As properties of globalThis, Node.js would look them up on each use.
  "const { Buffer } = require('node:buffer');",
  "const { performance } = require('node:perf_hooks');",
  "const bundleUrl = require('node:url').pathToFileURL(__filename).href;",
].join('\n');

rmSync('dist', { recursive: true, force: true });
await build({
  entryPoints: ['.cache/build/kask.js'],
  outfile: 'dist/kask.cjs',
  bundle: true,
  // Names are not shortened, so that stack traces are readable.
  minifyWhitespace: true,
  minifySyntax: true,
  // Node.js prints the whole line of an uncaught error.
  lineLimit: 200,
  sourcemap: true,
  sourcesContent: false,
  // Only a script can get a code cache with the functions that have run, and a script cannot call import().
  format: 'cjs',
  supported: { 'dynamic-import': false },
  platform: 'node',
  target: 'node20',
  external: EXTERNAL,
  plugins: [emptyModules],
  // For Node.js, rxjs exports only CommonJS, from which esbuild cannot remove unused code.
  alias: { rxjs: './node_modules/rxjs/dist/esm' },
  define: {
    'import.meta.url': 'bundleUrl',
    // Nest's console logger is off, but its date format would take 7 MiB of memory. So Kask must not format dates with Intl.
    'Intl.DateTimeFormat': 'Object',
    // Without WebAssembly, `long` (a dependency of cassandra-driver) calculates in JavaScript. This saves 1.5 MiB of memory.
    WebAssembly: 'undefined',
  },
  banner: { js: BANNER },
  logLevel: 'warning',
});
// Node.js 26 stores the whole bundle with two bytes for each character if one character is not ASCII. esbuild escapes such
// characters, except in regular expressions: cassandra-driver has one for durations.
writeFileSync('dist/kask.cjs', readFileSync('dist/kask.cjs', 'utf8').replace('|µs|', '|\\xb5s|'));
copyFileSync('.cache/build/main.js', 'dist/main.js');
for (const file of ['page.html', 'page.css', 'page.js'])
  copyFileSync(`src/modules/docs/${file}`, `dist/${file}`);

const epoch = process.env.SOURCE_DATE_EPOCH;
const date = epoch ? new Date(Number(epoch) * 1000) : new Date();
const stamp = { build_date: date.toISOString(), build_host: process.env.BUILD_HOST ?? hostname() };
writeFileSync('dist/build.json', JSON.stringify(stamp) + '\n');
chmodSync('dist/main.js', 0o755);

// The code cache contains the functions that one start has run. This start fails at `listen`, because the address is
// reserved for documentation (RFC 5737).
const settings = { listen_address: '192.0.2.1', cassandra: { hosts: ['127.0.0.1'], port: 1 } };
writeFileSync('.cache/build/start.json', JSON.stringify(settings));
// V8 accepts a cache only from a process with the same flags. That check ignores the last two, which make the cache reproducible.
const flags = [
  ...readFileSync('dist/main.js', 'utf8').match(/--.*/)[0].split(' '),
  '--predictable',
  '--random-seed=1',
];
const { output } = spawnSync(
  process.execPath,
  [...flags, 'dist/main.js', '--config', '.cache/build/start.json'],
  {
    env: { WRITE_KASK_CODE_CACHE: '1' },
    // With `ip_nonlocal_bind`, `listen` succeeds, and the timeout stops the service.
    timeout: 30_000,
  },
);
if (!/listen E|"listening"/.test(output.join('')) || !existsSync('dist/kask.cjs.cache'))
  throw new Error(`The start that writes the code cache has failed:\n${output.join('')}`);
