import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { stub } from '../../../../test/harness/stub.js';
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

it('resumes every paused connection without a further request, a limited number in each turn', async () => {
  const pacer = new ReadPacer();
  const sockets = Array.from({ length: 3 * READS_PER_TURN }, () => new Socket());
  const responses = sockets.map((socket) => new ServerResponse(new IncomingMessage(socket)));
  const state = () => [sockets.filter((socket) => socket.isPaused()).length, pacer.hasPaused];
  for (const response of responses) pacer.pace(response, stub<HttpConnection>({ requestsInFlight: 0 }));
  await nextTurn();
  for (const response of responses) response.emit('close');
  expect(state()).toEqual([2 * READS_PER_TURN, true]);
  await nextTurn();
  expect(state()).toEqual([READS_PER_TURN, true]);
  await nextTurn();
  expect(state()).toEqual([0, false]);
});
