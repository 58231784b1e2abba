import http from 'node:http';
import https from 'node:https';
import path from 'node:path';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { createServer, listenOn } from './server.js';

afterEach(() => jest.restoreAllMocks());

it.each([
  ['HTTP', undefined],
  ['HTTPS', {}],
])('the %s server limits the time for the head of a request, and for all of it', (_, tls) => {
  expect(createServer(tls)).toMatchObject({ headersTimeout: 10_000, requestTimeout: 30_000 });
});

it('the HTTPS server gets every option of the HTTP server', () => {
  const [plain, secure] = [jest.spyOn(http, 'createServer'), jest.spyOn(https, 'createServer')];
  createServer();
  createServer({});
  expect(secure).toHaveBeenCalledWith({ ...plain.mock.lastCall?.[0], highWaterMark: 0 });
});

// With the default of Node.js, 511, a short pause would lose logouts
// (docs/change/overload.md#small-troubles-come-first). The test does not fill the queue, because the kernel
// of the machine may have a lower limit.
it.each([
  ['a TCP port', { listen_port: 0 }],
  ['a Unix socket', { listen_socket: path.join(temporaryDirectory(), 'kask.sock') }],
])('listenOn asks for a queue of 4,096 connections on %s', async (_, address) => {
  const server = createServer();
  const listen = jest.spyOn(server, 'listen');
  await listenOn(server, address);
  server.close();
  expect(listen).toHaveBeenCalledWith(expect.objectContaining({ backlog: 4_096 }));
});
