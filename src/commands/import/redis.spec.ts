import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { Redis, RedisError } from './redis.js';

let server: Server;
afterEach(() => {
  jest.useRealTimers();
  server.close();
});

async function connect(respond: (socket: Socket) => void): Promise<Redis> {
  server = createServer((socket) => void socket.once('data', () => respond(socket)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return Redis.open(new URL(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`));
}

it('leaves the arguments of a command out of its error', async () => {
  const redis = await connect((socket) =>
    socket.write("-ERR unknown command 'X', with args beginning with: 'key'\r\n"),
  );
  await expect(redis.send('X', 'key')).rejects.toMatchObject({
    message: "ERR unknown command 'X'",
    code: 'ERR',
  });
  redis.close();
});

it('fails if Redis does not answer for 10 seconds, but not if it is idle', async () => {
  const redis = await connect((socket) => socket.write('+PONG\r\n'));
  jest.useFakeTimers({ doNotFake: ['setImmediate', 'nextTick'] });
  expect(await redis.send('PING')).toBe('PONG');
  jest.advanceTimersByTime(60_000);
  const unanswered = redis.send('PING');
  jest.advanceTimersByTime(9_999);
  expect(jest.getTimerCount()).toBe(1);
  jest.advanceTimersByTime(1);
  await expect(unanswered).rejects.toThrow('no answer within 10 s');
});

it('rejects every waiting command if the connection closes or is not one to Redis', async () => {
  const closed = await connect((socket) => socket.end());
  for (const reply of await Promise.allSettled([closed.send('PING'), closed.send('PING')]))
    expect(reply).toEqual({ status: 'rejected', reason: new RedisError('the server closed the connection') });
  server.close();
  const http = await connect((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
  await expect(http.send('PING')).rejects.toThrow('the server does not speak the Redis protocol');
});
