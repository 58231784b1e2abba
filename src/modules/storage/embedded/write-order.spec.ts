import { rowOf } from '../../../../test/harness/storage/stored-sessions.js';
import { stub } from '../../../../test/harness/stub.js';
import type { RequestContext } from '../request-context.service.js';
import { WriteOrder } from './write-order.js';

afterEach(() => jest.restoreAllMocks());

it('forgets the writes that no request can be older than', () => {
  const order = new WriteOrder();
  const rows = Array.from({ length: 10 }, (_, i) => rowOf(`key${i}`));
  for (const [i, row] of rows.entries()) {
    const arrivedAt = (i + 1) * 1_000;
    jest.spyOn(performance, 'now').mockReturnValue(arrivedAt);
    order.record(
      [row],
      stub<RequestContext>({ arrivedAt, latestDeadline: arrivedAt + 500 }),
      Promise.resolve(),
    );
  }
  const oldest = stub<RequestContext>({ arrivedAt: 0, deadline: Infinity });
  expect(rows.filter((row) => order.findLater([row], oldest))).toEqual(rows.slice(-2));
});
