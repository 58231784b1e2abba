import { resolveNamespaces } from '../../config/namespaces/namespaces.js';
import type { CommandContext } from '../command-line.js';
import { ExitCode, Terminal } from '../terminal.js';

const HEADINGS = ['NAMESPACE', 'PATH', 'TABLE', 'TTL'];

/** Shows the path, table and TTL of each namespace. */
export function run({ source }: CommandContext): number {
  const namespaces = resolveNamespaces(source.load().settings);
  const rows = namespaces.map(({ name, base_uri, table, default_ttl }) => {
    return [name, base_uri, table, default_ttl === 0 ? 'none' : `${default_ttl.toLocaleString('en')} s`];
  });
  const widths = HEADINGS.map((heading, i) => Math.max(heading.length, ...rows.map((row) => row[i]!.length)));
  const aligned = (row: string[]): string =>
    row
      .map((cell, i) => cell.padEnd(widths[i]!))
      .join('  ')
      .trimEnd();
  const terminal = new Terminal();
  terminal.printHeading(aligned(HEADINGS));
  for (const row of rows) terminal.print(aligned(row));
  return ExitCode.ok;
}
