import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { readable } from './readable-log.js';

// Runs the built service for a developer. Its log lines are readable in a terminal, and stay JSON when they
// are redirected. The arguments are those of `node`, because `nest start` passes options such as --inspect,
// which are meant for the service.
const isTerminal = process.stdout.isTTY;
const service = spawn(process.execPath, process.argv.slice(2), {
  env: { ...process.env, KASK_CONFIG: process.env.KASK_CONFIG || 'config/embedded.yaml' },
  stdio: ['inherit', isTerminal ? 'pipe' : 'inherit', 'inherit'],
});
// A terminal sends Ctrl-C to the service as well. This process ends after the service, with its exit code.
process.on('SIGINT', () => isTerminal || service.kill('SIGINT'));
process.on('SIGTERM', () => service.kill());
// As in the service, SIGUSR1 must not open the debugger.
process.on('SIGUSR1', () => undefined);
service.on('close', (code) => (process.exitCode = code ?? 1));
if (service.stdout)
  for await (const line of createInterface(service.stdout)) process.stdout.write(readable(line));
