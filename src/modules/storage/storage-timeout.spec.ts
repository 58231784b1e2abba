import { Settings } from '../../config/settings.js';
import { storageTimeoutMs, withTimeout } from './storage-timeout.js';

it('by default, a request waits at most 2.5 s for the storage', () => {
  expect(storageTimeoutMs(new Settings())).toBeLessThanOrEqual(2_500);
});

describe('withTimeout', () => {
  beforeEach(() => jest.useFakeTimers());
  afterEach(() => jest.useRealTimers());

  it('keeps no timer for an operation that has succeeded or failed', async () => {
    const operations = [Promise.resolve(), Promise.reject(new Error('failed'))];
    await Promise.allSettled(operations.map((each) => withTimeout(each, 1_000, 'late')));
    expect(jest.getTimerCount()).toBe(0);
  });
});
