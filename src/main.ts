#!/usr/bin/env node
import 'reflect-metadata';
import { runCommandLine } from './commands/run-command-line.js';

// Connections and timers that are still open must not keep the process running.
process.exit(await runCommandLine(process.argv.slice(2)));
