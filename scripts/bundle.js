// Bundles the compiled sources and their packages into dist/ (ADR 0019). Also writes the date and host of the build, which
// SOURCE_DATE_EPOCH and BUILD_HOST make reproducible.
import { chmodSync, copyFileSync, rmSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { build } from 'esbuild';

const EXTERNAL = [
  'lmdb', // has native code
  // Fastify would load them for JSON schemas and for tests, which Kask does not use.
  '@fastify/ajv-compiler',
  '@fastify/fast-json-stringify-compiler',
  'light-my-request',
  // Nest would load them for functions that Kask does not use. They are not installed.
  'class-transformer',
  '@fastify/multipart',
  '@fastify/static',
  '@fastify/view',
  '@nestjs/microservices',
  '@nestjs/platform-express',
  '@nestjs/websockets',
];

// Packages load these modules for DataStax Astra, object mapping and exemplars, which Kask does not use.
const EMPTIED = /node_modules.(adm-zip|cassandra-driver.lib.mapping|@opentelemetry.api)[\\/]/;
const emptyModules = {
  name: 'empty-modules',
  setup: ({ onLoad }) => onLoad({ filter: EMPTIED }, () => ({ contents: '' })),
};

const BANNER = [
  // CommonJS packages call require() for modules of Node.js.
  "const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);",
  // As properties of globalThis, Node.js would look them up on each use.
  "const { Buffer } = process.getBuiltinModule('node:buffer');",
  "const { performance } = process.getBuiltinModule('node:perf_hooks');",
].join('\n');

rmSync('dist', { recursive: true, force: true });
await build({
  entryPoints: ['.cache/build/main.js'],
  outdir: 'dist',
  bundle: true,
  // Names are not shortened, so that stack traces are readable.
  minifyWhitespace: true,
  minifySyntax: true,
  // Node.js prints the whole line of an uncaught error.
  lineLimit: 200,
  sourcemap: true,
  sourcesContent: false,
  // A command loads only what it needs.
  splitting: true,
  format: 'esm',
  platform: 'node',
  target: 'node20',
  external: EXTERNAL,
  plugins: [emptyModules],
  // For Node.js, rxjs exports only CommonJS, from which esbuild cannot remove unused code.
  alias: { rxjs: './node_modules/rxjs/dist/esm' },
  // Nest's console logger is off, but its date format would take 7 MiB of memory. So Kask must not format dates with Intl.
  define: { 'Intl.DateTimeFormat': 'Object' },
  banner: { js: BANNER },
  logLevel: 'warning',
});
for (const file of ['page.html', 'page.css', 'page.js'])
  copyFileSync(`src/modules/docs/${file}`, `dist/${file}`);

const epoch = process.env.SOURCE_DATE_EPOCH;
const date = epoch ? new Date(Number(epoch) * 1000) : new Date();
const stamp = { build_date: date.toISOString(), build_host: process.env.BUILD_HOST ?? hostname() };
writeFileSync('dist/build.json', JSON.stringify(stamp) + '\n');
chmodSync('dist/main.js', 0o755);
