import type { Logger } from 'pino';
import { stub } from '../../test/harness/stub.js';
import { RateLimitedLogger } from './rate-limited-logger.js';

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

it('logs fifty lines a second, and how many more there were', () => {
  const warn = jest.fn();
  const limited = new RateLimitedLogger(stub<Logger>({ warn }));
  const line = { msg: 'garbage' };
  for (let i = 0; i < 1_000; i++) limited.warn(line);
  expect(warn.mock.calls).toEqual(new Array(50).fill([line]));
  jest.advanceTimersByTime(1_000);
  expect(warn.mock.calls.slice(50)).toEqual([[{ msg: 'similar lines suppressed', lines: 950 }]]);

  warn.mockClear();
  limited.warn(line);
  jest.advanceTimersByTime(10_000);
  expect(warn.mock.calls).toEqual([[line]]);
});
