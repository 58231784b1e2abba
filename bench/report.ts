import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../test/harness/repository.js';
import type { Figures } from './load.js';
import { MAX_P50, MAX_P99, type Row } from './rows.js';

const PAGE = path.join(REPOSITORY, 'docs/change/performance.md');
const BEGIN = '<!-- results -->';
const END = '<!-- /results -->';

/** The figures of one service, one entry per round. */
type Rounds = readonly Figures[];

export function table(head: string[], rows: string[][]): string {
  const line = (cells: string[]): string => `| ${cells.join(' | ')} |`;
  return [line(head), line(head.map((_, i) => (i === 0 ? '---' : '--:'))), ...rows.map(line)].join('\n');
}

export const HEAD = ['Load', 'CPU', 'µs', 'p50', 'ms', 'p99', 'ms'];

/** Ratios of a service to the best Go reference in the same round, and medians of both. */
export function resultsOf({ title, maxCpu }: Row, rounds: Rounds, references: Rounds[]): string[] {
  const cells = (measure: keyof Figures, digits: number, goal?: number): string[] => {
    const own = valuesOf(rounds, measure);
    const reference = bestOf(references, measure);
    const ratio = median(own.map((value, round) => value / (reference[round] as number)));
    const medians = [own, reference].map((values) => median(values).toFixed(digits));
    return [withVerdict(ratio, 2, goal), medians.join(' / ')];
  };
  return [
    title,
    ...cells('cpuMicros', 0, maxCpu),
    ...cells('p50Ms', 1, MAX_P50),
    ...cells('p99Ms', 1, MAX_P99),
  ];
}

/** `0.71 ✓`, or `1.20 ✗ (goal: 0.75)`. */
export function withVerdict(value: number, digits: number, goal?: number): string {
  const text = value.toFixed(digits);
  if (goal === undefined) return text;
  if (value <= goal) return `${text} ✓`;
  // A value that is rounded to its goal would look as if it met it.
  return `${Number(text) > goal ? text : value.toFixed(digits + 1)} ✗ (goal: ${goal})`;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const [lower, upper] = [sorted[middle - 1], sorted[middle]] as [number, number];
  return sorted.length % 2 === 1 ? upper : (lower + upper) / 2;
}

/** Replaces the results in docs/change/performance.md. */
export async function writePage(results: string): Promise<void> {
  // Jest cannot load it.
  const { format, resolveConfig } = await import('prettier');
  const page = readFileSync(PAGE, 'utf8');
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`${PAGE} has no markers for results`);
  const text = `${page.slice(0, begin + BEGIN.length)}\n\n${results}\n\n${page.slice(end)}`;
  writeFileSync(PAGE, await format(text, { ...(await resolveConfig(PAGE)), parser: 'markdown' }));
}

function bestOf(references: Rounds[], measure: keyof Figures): number[] {
  const [best] = references.map((rounds) => valuesOf(rounds, measure)).sort((a, b) => median(a) - median(b));
  return best as number[];
}

function valuesOf(rounds: Rounds, measure: keyof Figures): number[] {
  return rounds.map((figures) => figures[measure]);
}
