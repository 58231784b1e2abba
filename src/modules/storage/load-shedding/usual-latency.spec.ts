import { UsualLatency } from './usual-latency.js';

let latency: UsualLatency;
beforeEach(() => {
  jest.useFakeTimers();
  latency = new UsualLatency();
});
afterEach(() => jest.useRealTimers());

/** Records an answer in each of twenty seconds, and returns the estimate. */
function answer(durationMs: (second: number) => number, { isLimited = false } = {}): number {
  for (let second = 0; second < 20; second++) {
    latency.record(durationMs(second), { isLimited });
    jest.advanceTimersByTime(1_000);
  }
  return latency.ms;
}

it('learns a steady latency, and falls with the first quicker answer', () => {
  expect(answer(() => 600)).toBe(600);
  latency.record(10, { isLimited: true });
  expect(latency.ms).toBe(10);
});

it('does not follow a queue that grows in the storage', () => {
  answer(() => 10);
  expect(answer((second) => 10 + 50 * second)).toBe(10);
});

it('does not learn the latency that the limit itself keeps steady', () => {
  answer(() => 10);
  expect(answer(() => 450, { isLimited: true })).toBe(10);
});

it('does not learn a latency unless two periods in a row were free of the limit', () => {
  answer(() => 10);
  for (let period = 0; period < 10; period++) {
    latency.record(450, { isLimited: period % 2 === 0 });
    jest.advanceTimersByTime(4_000);
  }
  expect(latency.ms).toBe(10);
});
