import { ConnectionsService } from '../../src/http/connections/connections.service.js';
import { SessionStore } from '../../src/modules/storage/session.store.js';
import { StorageError } from '../../src/modules/storage/storage-error.js';
import { RawConnection, requestBytes } from '../harness/http/raw-http.js';
import { eventually } from '../harness/poll.js';
import { Application } from '../harness/service/application.js';

let kask: Application;
/** The time of `performance.now()`, which only the tests advance. */
let now: number;
const clients: RawConnection[] = [];

beforeEach(async () => {
  kask = await Application.start();
  now = Math.ceil(performance.now());
  jest.spyOn(performance, 'now').mockImplementation(() => now);
});

afterEach(() => {
  jest.restoreAllMocks();
  for (const client of clients.splice(0)) client.destroy();
});

/** Resolves with the function that ends the outage. */
async function beginOutage(): Promise<() => Promise<unknown>> {
  const untilReadiness = (status: number) => eventually(() => kask.http.get('/healthz/ready').expect(status));
  const probe = jest.spyOn(kask.app.get(SessionStore), 'probe');
  probe.mockRejectedValue(new StorageError('unavailable', 'away'));
  await untilReadiness(503);
  return () => {
    probe.mockRestore();
    return untilReadiness(200);
  };
}

/** Sends a logout, and resolves with the header `Connection` of its response. */
async function logOut(client: RawConnection): Promise<string | undefined> {
  client.send(requestBytes({ method: 'DELETE', target: kask.path('key') }));
  return (await client.answer()).headers.connection;
}

async function connect(): Promise<RawConnection> {
  const client = await RawConnection.open(kask.origin);
  clients.push(client);
  expect(await logOut(client)).toBe('keep-alive');
  return client;
}

function pass(seconds: number): void {
  for (let i = 0; i < seconds; i++) {
    now += 1_000;
    kask.app.get(ConnectionsService).closeOverdue();
  }
}

it('keeps a new connection for 15 s during an outage, so that a logout needs no handshake', async () => {
  await beginOutage();
  const client = await connect();
  pass(14);
  expect(await logOut(client)).toBe('keep-alive');
  pass(1);
  expect(await logOut(client)).toBe('close');
});

it('closes older connections one after the other, all within 15 s of an outage', async () => {
  while (clients.length < 15) {
    await connect();
    pass(1);
  }
  pass(30);
  await beginOutage();
  const open = new Set(clients);
  for (let left = 14; left >= 0; left--) {
    pass(1);
    for (const client of open) if ((await logOut(client)) === 'close') open.delete(client);
    expect(open.size).toBe(left);
  }
});

it('keeps connections again after an outage', async () => {
  const client = await connect();
  const endOutage = await beginOutage();
  await endOutage();
  pass(30);
  expect(await logOut(client)).toBe('keep-alive');
});
