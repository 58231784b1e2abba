import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import request from 'supertest';
import { createCertificates } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilInFlight } from '../../harness/monitoring/metrics.js';
import { RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const SHUTTING_DOWN = 'shutting down: not ready, still serving';

let directory: string;
let kask: KaskProcess;
beforeEach(() => (directory = temporaryDirectory()));

const start = async (settings: Record<string, unknown> = {}): Promise<KaskProcess> =>
  (kask = await KaskProcess.start({ storage: 'embedded', embedded: { path: directory }, ...settings }));
const open = (origin = kask.origin, ca?: Buffer): Promise<RawConnection> => RawConnection.open(origin, ca);

/** Sends half of an upload. The returned function sends the rest, and resolves with the status. */
async function beginUpload(key: string, ca?: Buffer): Promise<() => Promise<number>> {
  const connection = await open(kask.origin, ca);
  const upload = requestBytes({ method: 'PUT', target: kask.path(key), body: '0123456789' });
  await connection.deliver(upload.subarray(0, -5));
  return async () => {
    connection.send(upload.subarray(-5));
    return (await connection.answer('PUT')).status;
  };
}

async function untilRefused(): Promise<void> {
  const { hostname, port } = new URL(kask.origin);
  for (;;) {
    const socket = net.connect(Number(port), hostname);
    const isRefused = await once(socket, 'connect').then(
      () => false,
      () => true,
    );
    socket.destroy();
    if (isRefused) return;
    await sleep(20);
  }
}

it('reports that it is not ready, and serves until the delay has passed', async () => {
  await start({ shutdown_delay_ms: 1_500, management: { listen_address: '127.0.0.1', listen_port: 0 } });
  await kask.http.get('/healthz/ready').expect(200);
  const signalledAt = Date.now();
  kask.signal('SIGTERM');
  await kask.waitForLog(({ msg }) => msg === SHUTTING_DOWN);

  for (const origin of [kask.origin, kask.management]) {
    const ready = await request(origin).get('/healthz/ready').expect(503);
    expect(ready.body.error).toEqual({ service: { status: 'down', reason: 'shutting down' } });
    await request(origin).get('/healthz/live').expect(200);
  }
  await kask.http.put(kask.path('key')).send('value').expect(201);
  expect(await kask.exited).toBe(0);
  expect(Date.now() - signalledAt).toBeGreaterThanOrEqual(1_500);
});

it('keeps old and new connections open during the delay', async () => {
  await start({ shutdown_delay_ms: 600_000 });
  const old = await open();
  kask.signal('SIGTERM');
  await kask.waitForLog(({ msg }) => msg === SHUTTING_DOWN);
  const connections = [old, await open()];
  for (const connection of [...connections, ...connections]) {
    connection.send(requestBytes({ method: 'DELETE', target: kask.path('key') }));
    expect(await connection.answer()).toMatchObject({ status: 204, headers: { connection: 'keep-alive' } });
  }
  kask.signal('SIGTERM');
  expect(await kask.exited).toBe(0);
});

it('finishes running requests, accepts no new connections, and keeps what was stored', async () => {
  await start();
  const finish = await beginUpload('slow');
  await untilInFlight(kask, 1);
  kask.signal('SIGINT');
  await untilRefused();
  expect(await finish()).toBe(201);
  expect(await kask.exited).toBe(0);

  await start();
  const { body } = await kask.http.get(kask.path('slow')).expect(200);
  expect(String(body)).toBe('0123456789');
  expect(await kask.stop()).toBe(0);
});

it('sends the rest of a response to a client that reads slowly', async () => {
  await start();
  const value = 'x'.repeat(8 * 1024 * 1024);
  await kask.http.put(kask.path('large')).send(value).expect(201);
  const client = await open();
  client.pause();
  client.send(requestBytes({ target: kask.path('large') }));
  await untilInFlight(kask, 1);
  kask.signal('SIGTERM');
  await untilRefused();
  client.resume();
  expect((await client.answer()).body).toHaveLength(value.length);
  expect(await kask.exited).toBe(0);
});

it('ends the delay on a second signal, ignores further ones, and finishes running requests', async () => {
  await start({ shutdown_delay_ms: 600_000 });
  const finish = await beginUpload('slow');
  await untilInFlight(kask, 1);
  kask.signal('SIGTERM');
  await kask.waitForLog(({ msg }) => msg === SHUTTING_DOWN);
  kask.signal('SIGINT');
  await untilRefused();
  kask.signal('SIGTERM');
  kask.signal('SIGINT');
  await sleep(200);
  expect(await finish()).toBe(201);
  expect(await kask.exited).toBe(0);
});

it('exits with 1 after the timeout, and logs how many requests were cut off', async () => {
  await start({ shutdown_timeout_ms: 300 });
  await Promise.all([beginUpload('first'), beginUpload('second')]);
  await untilInFlight(kask, 2);
  kask.signal('SIGTERM');
  expect(await kask.exited).toBe(1);
  // The requests that were cut off log their own warnings while the store closes.
  expect(kask.logs().filter(({ level }) => level === 'ERROR')).toMatchObject([
    { msg: 'shutdown timed out: requests in flight were cut off', requests: 2 },
  ]);
});

it.each(['http', 'https'])(
  'closes %s connections without a request, whatever they have sent',
  async (scheme) => {
    const certificates = createCertificates({ addresses: ['127.0.0.1'] });
    const tls = { cert: certificates.serverCertificate, key: certificates.serverKey };
    await start({ shutdown_timeout_ms: 10_000, ...(scheme === 'https' && { tls }) });
    const ca = readFileSync(certificates.ca);
    const get = requestBytes({ target: kask.path('absent') });
    const [silent, begun, kept] = [
      await open(kask.origin, ca),
      await open(kask.origin, ca),
      await open(kask.origin, ca),
    ];
    const withoutHandshake = await open(kask.origin.replace('https', 'http'));
    await begun.deliver(get.subarray(0, 30));
    await kept.deliver(get);
    expect(await kept.answer()).toMatchObject({ status: 404 });
    await kept.deliver(get.subarray(0, 30));
    const finish = await beginUpload('slow', ca);

    await sleep(500);
    kask.signal('SIGTERM');
    await Promise.all([silent, begun, kept, withoutHandshake].map((each) => each.untilEnded()));
    expect(await finish()).toBe(201);
    expect(await kask.exited).toBe(0);
    expect(kask.logs().at(-1)).toMatchObject({ msg: SHUTTING_DOWN });
  },
);

it('exits with 0 on a signal during the start', async () => {
  kask = KaskProcess.spawn({ storage: 'embedded', embedded: { path: directory } });
  await kask.waitForLog(({ level }) => level === 'WARNING', 60_000);
  expect(await kask.stop()).toBe(0);
});

describe('with a Cassandra node that does not answer', () => {
  let node: net.Server;
  const sockets = new Set<net.Socket>();
  beforeEach(async () => {
    node = net.createServer((socket) => sockets.add(socket.on('error', () => undefined)));
    await once(node.listen(0, '127.0.0.1'), 'listening');
    const { port } = node.address() as net.AddressInfo;
    const cassandra = { hosts: ['127.0.0.1'], port, local_dc: 'eqiad', connect_timeout_ms: 600_000 };
    kask = KaskProcess.spawn({ cassandra, management: { listen_address: '127.0.0.1', listen_port: 0 } });
  });
  afterEach(() => {
    node.close();
    for (const socket of sockets) socket.destroy();
  });

  it('listens, reports why it is not ready, and exits with 0 on a signal', async () => {
    const { management } = await kask.waitForLog(({ msg }) => msg === 'listening', 60_000);
    const { body } = await request(management as string)
      .get('/healthz/ready')
      .expect(503);
    expect(JSON.stringify(body)).toContain('not connected to Cassandra');
    expect(await kask.stop()).toBe(0);
  });

  it('exits with 0 on a signal during the first attempt to connect', async () => {
    await once(node, 'connection');
    expect(await kask.stop()).toBe(0);
    expect(kask.logs().at(-1)).toMatchObject({ msg: 'stopped before listening', signal: 'SIGTERM' });
  });
});
