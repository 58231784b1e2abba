import type { Sample } from './load.js';
import type { Row } from './rows.js';

interface Figures {
  perSecond: number;
  cpuMicros: number;
  p50Ms: number;
  p99Ms: number;
}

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

/**
 * Returns the figures of all requests in the samples together. A median of each sample's p99 would leave out
 * the garbage collections, because most samples have none.
 */
export function pool(samples: Sample[]): Figures {
  const latencies = samples.flatMap(({ latenciesMs }) => latenciesMs).sort((a, b) => a - b);
  const percentile = (share: number) => latencies[Math.floor(latencies.length * share)] as number;
  const total = (name: 'seconds' | 'cpuSeconds') => samples.reduce((sum, sample) => sum + sample[name], 0);
  return {
    perSecond: latencies.length / total('seconds'),
    cpuMicros: (total('cpuSeconds') * 1e6) / latencies.length,
    p50Ms: percentile(0.5),
    p99Ms: percentile(0.99),
  };
}

/** Returns the lines of a row. `rounds` has the samples of each service, in the order of `lineOf`. */
export function linesOf({ title, traffic }: Row, rounds: Sample[][]): string[][] {
  const shown: (keyof Figures)[] = traffic.rate
    ? ['p50Ms', 'p99Ms', 'cpuMicros']
    : ['perSecond', 'cpuMicros'];
  const figures = rounds.map(pool);
  return shown.map((name, i) =>
    lineOf(
      i === 0 ? title : '',
      MEASURES[name],
      figures.map((each) => each[name]),
    ),
  );
}

/** Compares Kask with the better of the two Go references. The value of a baseline, if any, ends the line. */
export function lineOf(load: string, measure: Measure, values: number[]): string[] {
  const { title, digits, isHigherBetter } = measure;
  const [kask = NaN, goByDefault = NaN, goWithOneThread = NaN, ...baseline] = values;
  const go = (isHigherBetter ? Math.max : Math.min)(goByDefault, goWithOneThread);
  const format = (value: number) => value.toFixed(digits);
  return [load, title, format(kask), format(go), (kask / go).toFixed(2), ...baseline.map(format)];
}

/** One request during a failure. */
export interface Outcome {
  hasFailed: boolean;
  /** The answer contradicts an acknowledged write. */
  isWrong?: boolean;
  durationMs: number;
}

export interface TimedOutcome extends Outcome {
  /** When the request was sent, in milliseconds after the start of the load. */
  sentAtMs: number;
}

/** A rate of requests, at a time after the start of the load. */
export type Point = [second: number, perSecond: number];

/** The requests before, during and after a failure or a surge. */
export interface Timeline {
  title: string;
  /** The start and the end of the failure or surge, in seconds. */
  trouble: { from: number; to: number };
  /** Each rate lasts until the next point. The last point is the end of the timeline. */
  sent: Point[];
  /** The curve of Kask first, then that of Go. */
  served: Point[][];
}

/**
 * Returns the rate of successful responses in each period of `step` seconds, with the middle of the period as
 * its time. A request counts in the period of its response.
 */
export function countServed(
  outcomes: TimedOutcome[],
  { from = 0, to, step }: { from?: number; to: number; step: number },
): Point[] {
  const periods = outcomes
    .filter(({ hasFailed }) => !hasFailed)
    .map(({ sentAtMs, durationMs }) => Math.floor(((sentAtMs + durationMs) / 1_000 - from) / step));
  return Array.from({ length: (to - from) / step }, (_, i) => [
    from + (i + 0.5) * step,
    periods.filter((period) => period === i).length / step,
  ]);
}

/** Returns the lines of a failure. `outcomes` has the requests of Kask first, then those of Go. */
export function failureLines(title: string, outcomes: Outcome[][]): string[][] {
  const failed = (all: Outcome[]) => `${all.filter(({ hasFailed }) => hasFailed).length} of ${all.length}`;
  const p99 = (all: Outcome[]) =>
    all
      .map(({ durationMs }) => durationMs)
      .sort((a, b) => a - b)
      [Math.floor(all.length * 0.99)]!.toFixed(0);
  return [
    [title, 'failed requests', ...outcomes.map(failed)],
    ['', 'p99, ms', ...outcomes.map(p99)],
  ];
}

/** The first two columns are text, the others numbers. */
export function table(head: string[], lines: string[][]): string {
  const alignments = head.map((_, i) => (i < 2 ? '---' : '--:'));
  return [head, alignments, ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const [lower, upper] = [sorted[middle - 1], sorted[middle]] as [number, number];
  return sorted.length % 2 === 1 ? upper : (lower + upper) / 2;
}
