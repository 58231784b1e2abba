import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { readable } from './readable-log.js';

// Runs the built service for a developer. Its log lines are readable in a terminal, and stay JSON when they are redirected.
const isTerminal = process.stdout.isTTY;
const args = ['--config', 'config/embedded.yaml', ...process.argv.slice(2)];
const service = spawn('dist/main.js', args, {
  stdio: ['inherit', isTerminal ? 'pipe' : 'inherit', 'inherit'],
});
// The terminal sends Ctrl-C to the service as well. This process ends after it, with its exit code.
process.on('SIGINT', () => undefined);
process.on('SIGTERM', () => service.kill());
// As in the service, SIGUSR1 must not open the debugger.
process.on('SIGUSR1', () => undefined);
service.on('close', (code) => (process.exitCode = code ?? 1));
if (service.stdout)
  for await (const text of readable(createInterface(service.stdout))) process.stdout.write(text);
