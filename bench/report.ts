import type { Figures } from './load.js';
import type { Row } from './rows.js';

interface Measure {
  title: string;
  digits: number;
  isHigherBetter?: boolean;
}

const MEASURES: Record<keyof Figures, Measure> = {
  perSecond: { title: 'requests a second', digits: 0, isHigherBetter: true },
  cpuMicros: { title: 'CPU for a request, µs', digits: 0 },
  p50Ms: { title: 'p50, ms', digits: 1 },
  p99Ms: { title: 'p99, ms', digits: 1 },
};

/** Returns the lines of a row. `rounds` has the figures of Kask first, then those of each Go reference. */
export function linesOf({ title, traffic }: Row, rounds: Figures[][]): string[][] {
  const shown: (keyof Figures)[] = traffic.rate
    ? ['p50Ms', 'p99Ms', 'cpuMicros']
    : ['perSecond', 'cpuMicros'];
  return shown.map((name, i) => {
    const medians = rounds.map((ofPeer) => median(ofPeer.map((figures) => figures[name])));
    return lineOf(i === 0 ? title : '', MEASURES[name], medians);
  });
}

/** Compares the first value, which is Kask's, with the best of the others. */
export function lineOf(load: string, measure: Measure, [kask = NaN, ...references]: number[]): string[] {
  const { title, digits, isHigherBetter } = measure;
  const go = isHigherBetter ? Math.max(...references) : Math.min(...references);
  return [load, title, kask.toFixed(digits), go.toFixed(digits), (kask / go).toFixed(2)];
}

export function table(lines: string[][]): string {
  const head = [
    ['Load', 'Measure', 'Kask', 'Go', 'Kask / Go'],
    ['---', '---', '--:', '--:', '--:'],
  ];
  return [...head, ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const [lower, upper] = [sorted[middle - 1], sorted[middle]] as [number, number];
  return sorted.length % 2 === 1 ? upper : (lower + upper) / 2;
}
