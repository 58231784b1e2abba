import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { stub } from '../../../test/harness/stub.js';
import type { HttpConnection } from './connection.js';
import { ReadPacer, READS_PER_TURN } from './read-pacer.js';

it.each([
  ['pauses an idle connection', { requestsInFlight: 0, isPaused: true }],
  ['keeps reading a connection whose next request has begun', { requestsInFlight: 1, isPaused: false }],
])('after a response in a busy turn, the pacer %s', (_, { requestsInFlight, isPaused }) => {
  const pacer = new ReadPacer();
  const socket = new Socket();
  for (let i = 0; i <= READS_PER_TURN; i++) {
    const response = new ServerResponse(new IncomingMessage(socket));
    pacer.pace(response, stub<HttpConnection>({ requestsInFlight }));
    response.emit('close');
  }
  expect(socket.isPaused()).toBe(isPaused);
});
