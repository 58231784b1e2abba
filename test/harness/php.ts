import { execFile } from 'node:child_process';

interface PhpOptions {
  program?: string;
  /** Variables in addition to those of this process. */
  env?: Record<string, string>;
  input?: string;
}

/** Runs a PHP script and returns its output. */
export function runPhp(args: string[], options: PhpOptions = {}): Promise<string> {
  const { program = 'php', input = '' } = options;
  return new Promise((resolve, reject) => {
    const environment = { env: { ...process.env, ...options.env }, maxBuffer: 64 * 1024 * 1024 };
    const php = execFile(program, args, environment, (error, stdout, stderr) => {
      if (error) reject(new Error(`php ${args[0]} failed: ${stdout}${stderr}`));
      else resolve(stdout);
    });
    // A script that reads no input may exit earlier (EPIPE).
    php.stdin?.on('error', () => {}).end(input);
  });
}
