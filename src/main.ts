#!/usr/bin/env node
import 'reflect-metadata';

// Stack traces name the TypeScript files, but only for modules that are loaded after this call.
process.setSourceMapsEnabled(true);
const { runCommandLine } = await import('./commands/run-command-line.js');

// Connections and timers that are still open must not keep the process running.
process.exit(await runCommandLine(process.argv.slice(2)));
