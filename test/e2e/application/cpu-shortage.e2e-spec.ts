import { once } from 'node:events';
import type { Server } from 'node:http';
import { connect, type Socket } from 'node:net';
import { READS_PER_TURN } from '../../../src/http/server/connections/read-pacer.js';
import { SessionStore } from '../../../src/modules/storage/session.store.js';
import { requestBytes } from '../../harness/http/raw-http.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';

const PROBE = requestBytes({ method: 'GET', target: '/healthz' });

let kask: Application;
let server: Server;
/** The time of `performance.now()`, which only the tests advance. */
let now: number;
let clock: jest.SpyInstance;
const sockets: Socket[] = [];

beforeEach(async () => {
  kask = await Application.start({}, { use: (app) => (server = app.getHttpServer() as Server) });
  now = Math.ceil(performance.now());
  clock = jest.spyOn(performance, 'now').mockImplementation(() => now);
});

afterEach(() => {
  jest.restoreAllMocks();
  for (const socket of sockets.splice(0)) socket.destroy();
});

function open(count: number): Socket[] {
  const opened = Array.from({ length: count }, () => connect(Number(new URL(kask.origin).port), '127.0.0.1'));
  sockets.push(...opened);
  return opened;
}

async function probe(connections: Socket[]): Promise<void> {
  for (const socket of connections) socket.write(PROBE);
  await Promise.all(connections.map((socket) => once(socket, 'data')));
}

it('applies 500 logouts whose clients give up while new connections have been waiting for seconds', async () => {
  const remove = jest.spyOn(kask.app.get(SessionStore), 'delete');
  // Simulates the CPU time of a connection.
  const slowDown = () => (now += 100);
  server.on('connection', slowDown);
  await probe(open(50));
  server.off('connection', slowDown);

  const clients = open(500);
  for (const client of clients) client.write(requestBytes({ method: 'DELETE', target: kask.path('key') }));
  for (let i = 0; i < 10; i++) await once(server, 'connection');
  for (const client of clients) client.destroy();
  clock.mockRestore();
  await eventually(() => expect(remove).toHaveBeenCalledTimes(500), 30_000);
});

describe('many busy connections', () => {
  let busy: Socket[];
  beforeEach(() => probe((busy = open(8 * READS_PER_TURN))));

  it('are all served, and leave turns of the event loop for new connections', async () => {
    for (const socket of busy) socket.on('data', () => socket.write(PROBE));
    await probe(busy);
    await Promise.all(busy.map((socket) => once(socket, 'data')));
    let requests = 0;
    server.on('request', () => requests++);
    await probe(open(20));
    expect(requests).toBeLessThan(2 * 20 * READS_PER_TURN);
  });

  it('lose no logout whose client has gone while its connection was paused', async () => {
    await kask.http.put(kask.path('key')).send('value').expect(201);
    await probe(busy);
    const last = busy.at(-1)!;
    last.write(requestBytes({ method: 'DELETE', target: kask.path('key') }), () => last.destroy());
    jest.restoreAllMocks();
    await eventually(() => kask.http.get(kask.path('key')).expect(404));
  });
});
