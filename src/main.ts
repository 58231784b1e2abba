#!/usr/bin/env -S MALLOC_TRIM_THRESHOLD_=524288 node --max-semi-space-size=2 --v8-pool-size=1 --nomemory-reducer
// Sets up V8 and runs the bundle of kask.ts (ADR 0019). ADR 0020 explains the first line.
// Linux before 5.1 reads only 127 bytes of it.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext, Script } from 'node:vm';

const BUNDLE = fileURLToPath(new URL('kask.cjs', import.meta.url));
const CODE_CACHE = `${BUNDLE}.cache`;
const require = createRequire(BUNDLE);

// V8 changes its flags with each version. The image has Node.js 26.
if (/^v2[46]\./.test(process.version)) saveMemory();
// Node.js finds the source map only for a file that it loads itself.
const { runCommand } = (
  process.sourceMapsEnabled ? require(BUNDLE) : loadWithCodeCache()
) as typeof import('./kask.js');
// Connections and timers that are still open must not keep the process running.
process.exit(await runCommand(process.argv.slice(2)));

function saveMemory(): void {
  // The default of 64 KiB lasts for so many requests that only a major collection frees it.
  Buffer.poolSize = 8 * 1024;
  // The compilers Sparkplug and Maglev take memory, and save no CPU time in a process that runs for days.
  setFlagsFromString('--no-sparkplug --no-maglev');
  // After a burst of connections, V8 would create the objects of each later request in the old generation.
  setFlagsFromString('--no-allocation-site-pretenuring');
  // By default, the heap may grow fourfold between major collections.
  setFlagsFromString('--heap-growing-percent=30');
  // http/temporary-buffers.ts calls `gc`. The flag adds that function only to new contexts.
  setFlagsFromString('--expose-gc');
  globalThis.gc = runInNewContext('gc') as typeof gc;
  // Functions that run only at the start would otherwise get type feedback, which takes memory.
  setFlagsFromString('--invocation-count-for-feedback-allocation=100');
  // Frees the bytecode of functions that have not run for two major collections, instead of six.
  setFlagsFromString('--bytecode-old-age=2');
}

/** Loads the bundle with the code cache of the build. V8 ignores a cache from another Node.js version. */
function loadWithCodeCache(): unknown {
  const script = new Script(`(function (module, require, __filename) {${readFileSync(BUNDLE, 'utf8')}\n})`, {
    filename: BUNDLE,
    cachedData: existsSync(CODE_CACHE) ? readFileSync(CODE_CACHE) : undefined,
  });
  // scripts/bundle.js sets this variable.
  if (process.env.WRITE_KASK_CODE_CACHE === '1')
    process.on('exit', () => writeFileSync(CODE_CACHE, script.createCachedData()));
  const module = { exports: {} };
  (script.runInThisContext() as (...args: unknown[]) => void)(module, require, BUNDLE);
  return module.exports;
}
