import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { ConnectionsService } from '../../../src/http/server/connections/connections.service.js';
import { SessionStore } from '../../../src/modules/storage/session.store.js';
import { StorageError } from '../../../src/modules/storage/storage-error.js';
import { RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

let kask: Application;
let depool_file: string;
/** The time of `performance.now()`, which only the tests advance. */
let now: number;
const clients: RawConnection[] = [];

beforeEach(async () => {
  depool_file = path.join(temporaryDirectory(), 'depooled');
  kask = await Application.start({ depool_file });
  now = Math.ceil(performance.now());
  jest.spyOn(performance, 'now').mockImplementation(() => now);
});

afterEach(() => {
  jest.restoreAllMocks();
  for (const client of clients.splice(0)) client.destroy();
});

/** Each function makes the process unready, and returns the function that undoes this. */
const CAUSES: Record<string, () => () => void> = {
  'an outage of the storage': () => {
    const probe = jest.spyOn(kask.app.get(SessionStore), 'probe');
    probe.mockRejectedValue(new StorageError('unavailable', 'away'));
    return () => probe.mockRestore();
  },
  'a depooling': () => {
    writeFileSync(depool_file, '');
    return () => rmSync(depool_file);
  },
};

const untilReadiness = (status: number) => eventually(() => kask.http.get('/healthz/ready').expect(status));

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

describe.each(Object.entries(CAUSES))('in %s', (_, begin) => {
  it('keeps a new connection for 15 s, so that a logout needs no handshake', async () => {
    begin();
    await untilReadiness(503);
    const client = await connect();
    pass(14);
    expect(await logOut(client)).toBe('keep-alive');
    pass(1);
    expect(await logOut(client)).toBe('close');
  });

  it('closes older connections one after the other, all within 15 s', async () => {
    while (clients.length < 15) {
      await connect();
      pass(1);
    }
    pass(30);
    begin();
    await untilReadiness(503);
    const open = new Set(clients);
    for (let left = 14; left >= 0; left--) {
      pass(1);
      for (const client of open) if ((await logOut(client)) === 'close') open.delete(client);
      expect(open.size).toBe(left);
    }
  });

  it('keeps connections again afterwards', async () => {
    const client = await connect();
    const end = begin();
    await untilReadiness(503);
    end();
    await untilReadiness(200);
    pass(30);
    expect(await logOut(client)).toBe('keep-alive');
  });
});

it('keeps connections after a single failed probe of the storage', async () => {
  const client = await connect();
  const probe = jest.spyOn(kask.app.get(SessionStore), 'probe');
  probe
    .mockRejectedValueOnce(new StorageError('unavailable', 'away'))
    .mockReturnValue(new Promise(() => undefined));
  await eventually(() => expect(probe).toHaveBeenCalledTimes(2));
  pass(30);
  expect(await logOut(client)).toBe('keep-alive');
});
