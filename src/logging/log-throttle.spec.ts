import type { Logger } from 'pino';
import { stub } from '../../test/harness/stub.js';
import { clientLineThrottle, LogThrottle, onceAMinute } from './log-throttle.js';

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

const allowed = (throttle: LogThrottle, kinds: string[]) => kinds.filter((kind) => throttle.mayLog(kind));

describe('LogThrottle', () => {
  it('allows each kind once, until a reset', () => {
    const throttle = new LogThrottle();
    expect(allowed(throttle, ['a', 'b', 'a', 'b'])).toEqual(['a', 'b']);
    jest.advanceTimersByTime(86_400_000);
    expect(allowed(throttle, ['a'])).toEqual([]);
    throttle.reset();
    expect(allowed(throttle, ['a', 'a'])).toEqual(['a']);
  });

  it('remembers only the latest thousand kinds', () => {
    const throttle = new LogThrottle();
    for (let kind = 0; kind <= 1_000; kind++) throttle.mayLog(String(kind));
    expect(allowed(throttle, ['1', '1000', '0'])).toEqual(['0']);
  });

  it('suppresses a further kind until the oldest may be replaced', () => {
    const throttle = new LogThrottle({ maxKinds: 1, replaceAfterMs: 10 });
    expect(allowed(throttle, ['a', 'b'])).toEqual(['a']);
    jest.advanceTimersByTime(10);
    expect(allowed(throttle, ['a', 'b', 'a'])).toEqual(['b']);
  });
});

it('onceAMinute logs at once, and then once a minute', () => {
  const logged: number[] = [];
  const log = onceAMinute((second: number) => logged.push(second));
  for (let second = 0; second < 150; second++) {
    log(second);
    jest.advanceTimersByTime(1_000);
  }
  expect(logged).toEqual([0, 60, 120]);
});

it('clientLineThrottle allows fifty lines of a kind a second, and logs how many more there were', () => {
  const warn = jest.fn();
  const throttle = clientLineThrottle(stub<Logger>({ warn }));
  expect(throttle.mayLog('garbage')).toBe(true);
  jest.advanceTimersByTime(400);
  expect(allowed(throttle, new Array<string>(999).fill('garbage'))).toHaveLength(49);
  expect(throttle.mayLog('other')).toBe(true);
  jest.advanceTimersByTime(599);
  expect(warn).not.toHaveBeenCalled();
  jest.advanceTimersByTime(1);
  expect(warn.mock.calls).toEqual([[{ msg: 'similar lines suppressed', lines: 950 }]]);

  expect(throttle.mayLog('garbage')).toBe(true);
  jest.advanceTimersByTime(10_000);
  expect(warn).toHaveBeenCalledTimes(1);
});
