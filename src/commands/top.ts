import { fail } from '../config/check-result.js';
import type { Top } from '../modules/namespaces/recent-writes.service.js';
import { type CommandContext, UsageError } from './command-line.js';
import { formatOrigin, requestPage } from './service-request.js';
import { ExitCode, Terminal } from './terminal.js';

/** Maximum number of sessions that are listed. */
const MAX_ROWS = 20;

/** Lists the sessions that are written most, as the running service counted them. */
export async function run({ source }: CommandContext): Promise<number> {
  const { management } = source.load().settings;
  if (!management?.listen_port)
    throw new UsageError("'top' needs the setting management with a listen_port other than 0");
  const url = `${formatOrigin('http', management)}/top`;
  const terminal = new Terminal();
  try {
    print(JSON.parse(await requestPage(url)) as Top, terminal);
    return ExitCode.ok;
  } catch (error) {
    const reason = (error as Error).message;
    const fix = 'run this on the machine of the service, with its configuration';
    terminal.report(fail('service', `no answer from ${url}: ${reason}`, fix));
    return ExitCode.unavailable;
  }
}

function print({ since, hashed_with, writes, bytes, sessions }: Top, terminal: Terminal): void {
  terminal.print(`${formatted(writes)} writes, ${formatted(bytes)} bytes since ${since.slice(0, 19)}Z`);
  terminal.print(`Session keys are hashed with ${hashed_with}.\n`);
  if (sessions.length === 0) return terminal.print('No session was written twice.');
  terminal.printHeading(row('SESSION', 'NAMESPACE', 'WRITES', 'SHARE', 'BYTES'));
  for (const { session, namespace, ...counts } of sessions.slice(0, MAX_ROWS)) {
    const share = `${(counts.share * 100).toFixed(1)} %`;
    terminal.print(row(session, namespace, formatted(counts.writes), share, formatted(counts.bytes)));
  }
}

/** Formats a line of the table, which fits 80 columns unless the name of a namespace is long. */
function row(...[session = '', namespace = '', writes = '', share = '', bytes = '']: string[]): string {
  return `${session.padEnd(22)}${namespace.padEnd(22)}${writes.padStart(11)}${share.padStart(9)}${bytes.padStart(16)}`;
}

function formatted(number: number): string {
  return number.toLocaleString('en');
}
