import type { NamespaceConfig } from '../../config/namespaces/namespaces.js';
import type { Terminal } from '../terminal.js';

const HEADINGS = ['NAMESPACE', 'PATH', 'TABLE', 'TTL'];

/** Prints a line for each namespace. */
export function listNamespaces(namespaces: readonly NamespaceConfig[], terminal: Terminal): void {
  const rows = namespaces.map(({ name, base_uri, table, default_ttl }) => {
    return [name, base_uri, table, default_ttl === 0 ? 'none' : `${default_ttl.toLocaleString('en')} s`];
  });
  const widths = HEADINGS.map((heading, i) => Math.max(heading.length, ...rows.map((row) => row[i]!.length)));
  const aligned = (row: string[]): string =>
    row
      .map((cell, i) => cell.padEnd(widths[i]!))
      .join('  ')
      .trimEnd();
  terminal.printHeading(aligned(HEADINGS));
  for (const row of rows) terminal.print(aligned(row));
}
