import type { Figures } from './load.js';
import { countServed, failureLines, linesOf } from './report.js';

const figures = (cpuMicros: number, perSecond: number): Figures => ({
  cpuMicros,
  perSecond,
  p50Ms: 1,
  p99Ms: 1,
});

it('compares the median of Kask with that of the best Go reference for each measure', () => {
  const kask = [figures(200, 500), figures(400, 700)];
  const references = [[figures(300, 1_000)], [figures(200, 800)]];
  const row = {
    name: 'row',
    title: 'a load',
    traffic: { connections: 1, bytes: 1, writeShare: 0 },
    seconds: 1,
  };
  expect(linesOf(row, [kask, ...references])).toEqual([
    ['a load', 'requests a second', '600', '1000', '0.60'],
    ['', 'CPU for a request, µs', '300', '200', '1.50'],
  ]);
});

it('counts failed requests, and includes them in the p99', () => {
  const fast = Array.from({ length: 98 }, () => ({ hasFailed: false, durationMs: 2 }));
  const late = { hasFailed: true, durationMs: 3_000 };
  expect(failureLines('frozen', [fast, [late, late, ...fast]])).toEqual([
    ['frozen', 'failed requests', '0 of 98', '2 of 100'],
    ['', 'p99, ms', '2', '3000'],
  ]);
});

it('counts a request as served in the period of its response, unless it fails', () => {
  const outcomes = [
    { sentAtMs: 0, durationMs: 2_500, hasFailed: false },
    { sentAtMs: 0, durationMs: 10, hasFailed: true },
    { sentAtMs: 3_900, durationMs: 200, hasFailed: false },
  ];
  expect(countServed(outcomes, { to: 4, step: 2 })).toEqual([
    [1, 0],
    [3, 0.5],
  ]);
});
