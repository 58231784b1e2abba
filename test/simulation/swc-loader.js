// Lets Node.js run TypeScript through SWC: `node --import ./swc-loader.js main.ts`. The other scripts use
// tsx, but tsx does not emit the types of constructor parameters, which Nest needs to inject providers.
// https://nodejs.org/api/module.html#customization-hooks
import { register } from 'node:module';
import { fileURLToPath } from 'node:url';
import { isMainThread } from 'node:worker_threads';
import { transformFile } from '@swc/core';

// Node.js loads this file a second time, in the thread that runs the hooks.
if (isMainThread) register(import.meta.url);

/** TypeScript files import each other with the extension `.js`. */
export function resolve(specifier, context, nextResolve) {
  const isSource = specifier.startsWith('.') && context.parentURL?.endsWith('.ts');
  return nextResolve(isSource ? specifier.replace(/\.js$/, '.ts') : specifier, context);
}

export async function load(url, context, nextLoad) {
  if (!url.endsWith('.ts')) return nextLoad(url, context);
  const { code } = await transformFile(fileURLToPath(url), {
    sourceMaps: 'inline',
    jsc: {
      target: 'es2024',
      parser: { syntax: 'typescript', decorators: true },
      transform: { legacyDecorator: true, decoratorMetadata: true, useDefineForClassFields: false },
    },
  });
  return { format: 'module', source: code, shortCircuit: true };
}
