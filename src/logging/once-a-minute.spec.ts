import { onceAMinute } from './once-a-minute.js';

afterEach(() => jest.useRealTimers());

it('logs at once, and then once a minute', () => {
  jest.useFakeTimers();
  const logged: number[] = [];
  const log = onceAMinute((second: number) => logged.push(second));
  for (let second = 0; second < 150; second++) {
    log(second);
    jest.advanceTimersByTime(1_000);
  }
  expect(logged).toEqual([0, 60, 120]);
});
