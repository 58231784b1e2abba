import { execFileSync } from 'node:child_process';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { ConnectionsService } from '../../../src/http/server/connections/connections.service.js';
import { ReadPacer } from '../../../src/http/server/connections/read-pacer.js';
import { GracefulShutdownService } from '../../../src/modules/health/graceful-shutdown.service.js';
import { SessionStore } from '../../../src/modules/storage/session.store.js';
import { RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { CLOCKS_AND_IO, controlTimers } from '../../harness/jest/timers.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';

// What happens to kept connections. test/integration/process/shutdown.e2e-spec.ts has signals and exit codes.

let kask: Application;
/** The time of `performance.now()`, which only the tests advance. */
let now: number;
let clients: RawConnection[];
let shutdown: GracefulShutdownService;
let drained: Promise<void>;

controlTimers();
afterEach(async () => {
  for (const client of clients) client.destroy();
  shutdown.skipDelay('SIGTERM');
  await drained;
  jest.restoreAllMocks();
});

/** Sends a logout, and resolves with the header `Connection` of its response. */
async function logOut(client: RawConnection): Promise<string | undefined> {
  client.send(requestBytes({ method: 'DELETE', target: kask.path('key') }));
  const { status, headers } = await client.answer();
  expect(status).toBe(204);
  return headers.connection;
}

/** Starts Kask, opens five kept connections, and sends the first signal. */
async function beginStop(shutdown_delay_ms: number, more = {}): Promise<void> {
  // The timeout of the drain must not be what closes the connections.
  kask = await Application.start({ shutdown_delay_ms, shutdown_timeout_ms: 600_000, ...more });
  now = Math.ceil(performance.now());
  jest.spyOn(performance, 'now').mockImplementation(() => now);
  clients = await Promise.all(Array.from({ length: 5 }, () => RawConnection.open(kask.origin)));
  for (const client of clients) await logOut(client);
  shutdown = kask.app.get(GracefulShutdownService);
  drained = shutdown.beforeApplicationShutdown('SIGTERM');
}

const untilDraining = () => eventually(() => expect(kask.app.getHttpServer().listening).toBe(false));

/** Advances the clock, and lets the drain check the connections. */
function pass(ms: number): void {
  now += ms;
  jest.advanceTimersByTime(100);
}

it('keeps old and new connections during the delay, so that no request needs a handshake', async () => {
  await beginStop(600_000);
  clients.push(await RawConnection.open(kask.origin));
  for (const client of [...clients, ...clients]) expect(await logOut(client)).toBe('keep-alive');
});

it('then answers one more request on each connection, for as long as requests keep arriving', async () => {
  await beginStop(1_000);
  await untilDraining();
  for (const client of clients) {
    pass(999);
    expect(await logOut(client)).toBe('close');
    client.destroy();
  }
  await drained;
});

it.each([
  ['after a second without a request', () => pass(1_000)],
  ['at a second signal', () => shutdown.skipDelay('SIGINT')],
])('closes idle connections %s', async (_, endWait) => {
  await beginStop(1_000);
  await untilDraining();
  pass(100);
  expect(kask.app.get(ConnectionsService).count).toBe(clients.length);
  endWait();
  await Promise.all(clients.map((client) => client.untilEnded()));
  await drained;
});

describe('a stop of a process that stalls or lacks CPU time', () => {
  /** Runs one check of the drain, from a timer. */
  async function check(before?: () => void): Promise<void> {
    await sleep(0);
    before?.();
    jest.advanceTimersByTime(50);
    await nextTurn();
  }

  it.each([
    ['at its start', 0],
    ['just before it closes idle connections', 1_000],
  ])('answers the requests of a stall %s', async (_, quietMs) => {
    // Only the test advances the timers.
    jest.useFakeTimers({ doNotFake: CLOCKS_AND_IO });
    await beginStop(1_000);
    await untilDraining();
    await check(() => (now += quietMs));
    let answers: Promise<unknown>[] = [];
    await check(() => {
      answers = clients.map(logOut);
      now += 1_100;
    });
    expect(await Promise.all(answers)).toEqual(clients.map(() => 'close'));
  });

  it('waits until paused connections have been resumed and read', async () => {
    jest.useFakeTimers({ doNotFake: CLOCKS_AND_IO });
    await beginStop(1_000);
    await untilDraining();
    const hasPaused = jest.spyOn(ReadPacer.prototype, 'hasPaused', 'get').mockReturnValue(true);
    await check(() => (now += 1_000));
    await check();
    await check(() => hasPaused.mockRestore());
    expect(await Promise.all(clients.map(logOut))).toEqual(clients.map(() => 'close'));
  });

  it('applies the logouts on connections that still wait to be accepted', async () => {
    await beginStop(600_000);
    const remove = jest.spyOn(kask.app.get(SessionStore), 'delete');
    const logout = String(requestBytes({ method: 'DELETE', target: kask.path('key') }));
    const send = `for (let i = 0; i < 5; i++) {
      const socket = require('node:net').connect(${new URL(kask.origin).port}, '127.0.0.1');
      socket.write(${JSON.stringify(logout)}, () => socket.destroy());
    }`;
    // This process stalls until the other one has ended.
    execFileSync(process.execPath, ['-e', send]);
    shutdown.skipDelay('SIGINT');
    await drained;
    await eventually(() => expect(remove).toHaveBeenCalledTimes(5));
  });
});

it('stops listening after a second, even if new connections keep arriving', async () => {
  await beginStop(600_000);
  const connect = () =>
    void RawConnection.open(kask.origin).then(
      (client) => client.destroy(),
      () => undefined,
    );
  kask.app.getHttpServer().on('connection', () => {
    now += 100;
    connect();
  });
  for (let i = 0; i < 3; i++) connect();
  shutdown.skipDelay('SIGINT');
  await untilDraining();
});

it.each([
  ['with a delay of 0', 0, {}],
  [
    'if a further request could outlast the timeout',
    1_000,
    { shutdown_timeout_ms: 80_000, request_timeout_ms: 60_000 },
  ],
])('does not wait for idle connections %s', async (_, delayMs, settings) => {
  await beginStop(delayMs, settings);
  await Promise.all(clients.map((client) => client.untilEnded()));
  await drained;
});
