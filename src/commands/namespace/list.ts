import type { NamespaceConfig } from '../../config/namespaces.js';
import type { Settings } from '../../config/settings.js';
import { withOperatorClient } from '../../modules/storage/cassandra/connection/operator-client.js';
import { estimateSize, type TableSize } from '../../modules/storage/cassandra/schema/table-size.js';
import { ExitCode, type Terminal } from '../terminal.js';
import { requestRates } from './request-rates.js';

const HEADINGS = ['NAMESPACE', 'PATH', 'TABLE', 'TTL', 'SESSIONS', 'SIZE', 'REQUESTS/S'];
const FIRST_NUMBER = HEADINGS.indexOf('TTL');

type Sizes = ReadonlyMap<string, TableSize | undefined>;

/** Prints a line for each namespace. */
export async function listNamespaces(
  namespaces: readonly NamespaceConfig[],
  settings: Settings,
  terminal: Terminal,
): Promise<number> {
  terminal.showProgress('counting requests and sessions …');
  const [rates, sizes] = await Promise.all([
    requestRates(settings.management),
    sizesOf(new Set(namespaces.map(({ table }) => table)), settings),
  ]);
  const rows = namespaces.map(({ name, base_uri, table, default_ttl }, i) => {
    const isFirst = namespaces.findIndex((each) => each.table === table) === i;
    const ttl = default_ttl === 0 ? 'none' : `${formatted(default_ttl)} s`;
    const size = isFirst ? cellsOf(sizes.get(table)) : ['', ''];
    return [name, base_uri, table, ttl, ...size, formatted(rates.get(name))];
  });
  const [headings, ...lines] = aligned([HEADINGS, ...rows]);
  terminal.printHeading(headings!);
  for (const line of lines) terminal.print(line);
  return ExitCode.ok;
}

async function sizesOf(tables: Iterable<string>, { storage, cassandra }: Settings): Promise<Sizes> {
  if (storage !== 'cassandra') return new Map();
  return withOperatorClient(cassandra, 'reading', async ({ client }) => {
    const sizes: Sizes & Map<string, TableSize | undefined> = new Map();
    for (const table of tables) sizes.set(table, await estimateSize(client, table, cassandra.local_dc));
    return sizes;
  });
}

function cellsOf(size: TableSize | undefined): string[] {
  return [formatted(size?.sessions), size ? describeBytes(size.bytes) : '-'];
}

export function describeBytes(bytes: number): string {
  return `${formatted(Math.ceil(bytes / 1e6))} MB`;
}

function formatted(number: number | undefined): string {
  return number === undefined ? '-' : Math.round(number).toLocaleString('en');
}

function aligned(rows: readonly string[][]): string[] {
  const widths = HEADINGS.map((_, i) => Math.max(...rows.map((row) => row[i]!.length)));
  return rows.map((row) =>
    row.map((cell, i) => (i < FIRST_NUMBER ? cell.padEnd(widths[i]!) : cell.padStart(widths[i]!))).join('  '),
  );
}
