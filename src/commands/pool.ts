import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { type CommandContext, UsageError } from './command-line.js';
import { ExitCode } from './terminal.js';

/** Creates or removes the file that makes the running service not ready. */
export function run({ source }: CommandContext, action: 'pool' | 'depool'): number {
  // The other settings may be invalid, or name secrets that the operator cannot read.
  const file = source.loadPartly().depool_file;
  if (!file) throw new UsageError(`'${action}' needs the setting depool_file with an absolute path`);
  if (action === 'depool') {
    writeFileSync(file, '', { flag: 'a' });
    process.stdout.write(`created ${file}: within a second, the service reports that it is not ready\n`);
  } else {
    const result = existsSync(file)
      ? `removed ${file}: within a second, the service is ready, unless it has other faults`
      : `nothing changed: ${file} does not exist`;
    rmSync(file, { force: true });
    process.stdout.write(`${result}\n`);
  }
  return ExitCode.ok;
}
