#!/usr/bin/env node
// The command of an installed package. If `bin` named the build itself, npm would silently install no command
// from a package that was packed without scripts.
import { existsSync } from 'node:fs';

if (existsSync(new URL('../dist/main.js', import.meta.url))) {
  await import('../dist/main.js');
} else {
  console.error(
    'npm has not built Kask, because it ran no scripts. Pack or install with --ignore-scripts=false',
  );
  process.exitCode = 1;
}
