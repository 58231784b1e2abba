import { Settings } from '../../config/settings.js';
import { storageTimeoutMs } from './storage-timeout.js';

it('by default, a request waits at most 2.5 s for the storage', () => {
  expect(storageTimeoutMs(new Settings())).toBeLessThanOrEqual(2_500);
});
