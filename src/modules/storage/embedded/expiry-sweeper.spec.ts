import { stub } from '../../../../test/harness/stub.js';
import { ExpirySweeper } from './expiry-sweeper.js';
import type { StoreFile } from './store-file.js';

// embedded-session.store.spec.ts tests the sweep on a real file.

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

it('keeps no timer once it is stopped', () => {
  const sweeper = new ExpirySweeper(stub<StoreFile>({}), jest.fn(), {
    onDeleted: jest.fn(),
    onError: jest.fn(),
  });
  expect(jest.getTimerCount()).toBe(1);
  sweeper.stop();
  expect(jest.getTimerCount()).toBe(0);
});
