import type { Figures } from './load.js';
import { resultsOf, withVerdict } from './report.js';

const figures = (cpuMicros: number, ms: number): Figures => ({ cpuMicros, p50Ms: ms, p99Ms: ms });

it('compares each round with the best Go reference for each measure', () => {
  const rounds = [figures(50, 2), figures(150, 2)];
  const references = [
    [figures(200, 1), figures(300, 2)],
    [figures(100, 4), figures(200, 4)],
  ];
  const traffic = { connections: 1, bytes: 1, writeShare: 0 };
  expect(resultsOf({ name: 'row', title: 'a load', traffic, maxCpu: 0.75 }, rounds, references)).toEqual([
    'a load',
    ...['0.63 ✓', '100 / 150'],
    ...['1.50 ✗ (goal: 1)', '2.0 / 1.5'],
    ...['1.50 ✗ (goal: 1.1)', '2.0 / 1.5'],
  ]);
});

it('adds a digit to a value that would be rounded to the goal that it misses', () => {
  expect(withVerdict(0.753, 2, 0.75)).toBe('0.753 ✗ (goal: 0.75)');
});
