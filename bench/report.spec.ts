import type { Sample } from './load.js';
import { countServed, failureLines, linesOf, pool } from './report.js';

/** One second with so many requests, each of which takes `cpuMicros` of CPU time and `latencyMs`. */
const sample = (cpuMicros: number, requests: number, latencyMs = 1): Sample => ({
  latenciesMs: Array<number>(requests).fill(latencyMs),
  seconds: 1,
  cpuSeconds: (cpuMicros * requests) / 1e6,
});

it('takes the p99 of all rounds together, so that a single slow round counts', () => {
  expect(pool([sample(1, 100), sample(1, 100), sample(1, 100, 50)])).toMatchObject({ p50Ms: 1, p99Ms: 50 });
});

it('compares Kask with the best Go reference for each measure', () => {
  const kask = [sample(160, 500), sample(400, 700)];
  const references = [[sample(300, 1_000)], [sample(200, 800)]];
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
