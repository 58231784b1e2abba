import { stub } from '../../../../test/harness/stub.js';
import type { StoreFile } from './store-file.js';
import { WriteQueue } from './write-queue.js';

// embedded-session.store.spec.ts tests the queue on a real file.

it('keeps no write of a failed commit, and becomes idle', async () => {
  const recover = jest
    .fn()
    .mockRejectedValueOnce(new Error('the disk has failed'))
    .mockReturnValue(new Promise(() => undefined));
  const queue = new WriteQueue(stub<StoreFile>({ recover }));
  await expect(queue.write(() => undefined)).rejects.toThrow('has failed');
  expect(queue.busyMs).toBe(0);
});
