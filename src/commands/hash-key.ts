import { buffer } from 'node:stream/consumers';
import { readLogSecret } from '../config/files/key-files.js';
import { LogKey } from '../logging/session-hash.service.js';
import { type CommandContext, UsageError } from './command-line.js';
import { ExitCode } from './terminal.js';

/**
 * Prints the hash under which logs show a session. Reads the key from standard input, because every user of a
 * machine can read arguments. The key must not be percent-encoded; one newline at its end is ignored.
 */
export async function run({ source }: CommandContext): Promise<number> {
  const { log_key_file } = source.load().settings;
  const { keys: secret } = log_key_file ? readLogSecret(log_key_file) : {};
  if (!secret) throw new UsageError("Option '--hash-key' needs the setting log_key_file");
  const key = (await buffer(process.stdin)).toString().replace(/\r?\n$/, '');
  process.stdout.write(`${new LogKey(secret).hash(key)}\n`);
  return ExitCode.ok;
}
