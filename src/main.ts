#!/usr/bin/env node
import 'reflect-metadata';

// Without a listener, SIGUSR1 opens the debugger of Node.js, through which every local user can read the sessions.
// Node.js 20 lacks --disable-sigusr1. The option --inspect still works.
process.on('SIGUSR1', () => undefined);

// Stack traces name the TypeScript files, but only for modules that are loaded after this call.
process.setSourceMapsEnabled(true);
const { runCommandLine } = await import('./commands/run-command-line.js');

// Connections and timers that are still open must not keep the process running.
process.exit(await runCommandLine(process.argv.slice(2)));
