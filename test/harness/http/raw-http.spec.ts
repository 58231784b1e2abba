import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { RawConnection, requestBytes } from './raw-http.js';

const REQUEST = requestBytes({ target: '/', headers: { Connection: 'close' } });

describe('RawConnection', () => {
  const server = createServer((_, response) => response.end());
  let connection: RawConnection;

  beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'));
  afterAll(() => once(server.close(), 'close'));
  beforeEach(async () => {
    connection = await RawConnection.open(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    jest.useFakeTimers({ doNotFake: ['nextTick'] });
  });
  afterEach(() => {
    jest.useRealTimers();
    connection.destroy();
  });

  // A timer would keep Jest from exiting.
  it('leaves no timer after it has waited for a write, a response or the end', async () => {
    await connection.deliver(REQUEST);
    expect(jest.getTimerCount()).toBe(0);
    await connection.answer();
    expect(jest.getTimerCount()).toBe(0);
    await connection.untilEnded();
    expect(jest.getTimerCount()).toBe(0);
  });
});
