import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../harness/poll.js';
import { createCertificates } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { requestCounts } from '../../harness/monitoring/metrics.js';
import { residentMib } from '../../harness/system/process-memory.js';
import { exchange, RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { Application } from '../../harness/service/application.js';
import type { Service } from '../../harness/service/service.js';

jest.setTimeout(120_000);

const MEBIBYTE = 1_048_576;
const TARGET = '/sessions/v1/key';
const get = (target = TARGET): Buffer => requestBytes({ target });
/** Half of a head. */
const HALF_A_HEAD = get().subarray(0, 30);
const HALF_A_BODY = requestBytes({ method: 'PUT', target: TARGET, body: '0123456789' }).subarray(0, -5);

let kask: Service;
afterEach(() => kask?.stop());

/** Starts a process, whose memory can be measured. */
const startProcess = async (env = {}) => (kask = await KaskProcess.start({ storage: 'embedded' }, { env }));
/** Without this, the memory of a process depends on when it has last collected its garbage. */
const COLLECTING = { NODE_OPTIONS: '--expose-gc --import=data:text/javascript,setInterval(gc,500).unref()' };

async function open(count: number, bytes: string | Buffer = ''): Promise<RawConnection[]> {
  const connections: RawConnection[] = [];
  for (let i = 0; i < count; i++) {
    const connection = await RawConnection.open(kask.origin);
    if (bytes.length > 0) await connection.deliver(bytes);
    connections.push(connection);
  }
  return connections;
}

const destroy = (connections: RawConnection[]) => connections.forEach((each) => each.destroy());
const openOf = (connections: RawConnection[]): number =>
  connections.filter(({ ended, closed }) => !ended && !closed).length;

/** Returns the number of connections that the service closed for a reason. */
async function closedFor(reason: string, ca?: Buffer): Promise<number> {
  const { body } = await exchange(kask.origin, { target: '/metrics' }, ca);
  return Number(
    new RegExp(`connections_closed_total\\{reason="${reason}"\\} (\\d+)`).exec(String(body))?.[1],
  );
}

async function untilClosedFor(reason: string, count: number, ca?: Buffer): Promise<void> {
  while ((await closedFor(reason, ca)) < count) await sleep(200);
}

describe('connections above the limit', () => {
  it.each([
    ['silent', ''],
    ['with half a head', HALF_A_HEAD],
    ['with half a body', HALF_A_BODY],
    ['idle after a request', get()],
  ])('%s: the service closes the longest idle ones and serves other clients', async (_, bytes) => {
    kask = await Application.start({ limits: { connections: 20 } });
    const crowd = await open(60, bytes);
    const kept = await RawConnection.open(kask.origin);
    for (let i = 0; i < 30; i++) {
      kept.send(get());
      expect((await kept.answer()).status).toBe(404);
      expect((await exchange(kask.origin, { target: '/healthz/live' })).status).toBe(200);
      const [newcomer] = await open(1, bytes);
      crowd.push(newcomer!);
    }
    await sleep(200);
    await eventually(() => Promise.resolve(expect(openOf(crowd)).toBeLessThan(20)), 5_000);
    expect(openOf([kept])).toBe(1);
    expect(openOf(crowd)).toBeGreaterThan(10);
    expect(openOf(crowd.slice(-10))).toBe(10);
    expect(await closedFor('full')).toBeGreaterThanOrEqual(70);
    expect(await closedFor('refused')).toBe(0);
    destroy([...crowd, kept]);
  });

  it('during the TLS handshake: the service serves other clients', async () => {
    const certificates = createCertificates({ addresses: ['127.0.0.1'] });
    const tls = { cert: certificates.serverCertificate, key: certificates.serverKey };
    const ca = readFileSync(certificates.ca);
    kask = await Application.start({ limits: { connections: 20 }, tls });
    const { hostname, port } = new URL(kask.origin);
    const halfOpen: Socket[] = [];
    for (let i = 0; i < 60; i++) {
      halfOpen.push(connect(Number(port), hostname).on('error', () => undefined));
      if (i % 6 === 0) expect((await exchange(kask.origin, { target: TARGET }, ca)).status).toBe(404);
    }
    expect((await exchange(kask.origin, { target: TARGET }, ca)).status).toBe(404);
    // The others are closed after the handshake timeout.
    await untilClosedFor('tls', 15, ca);
    for (const each of halfOpen) each.destroy();
  });

  it('of open files: the service warns, and lowers its own limit', async () => {
    const under = ['sh', '-c', 'ulimit -n 300; exec "$@"', 'sh'];
    kask = await KaskProcess.start({ storage: 'embedded' }, { under });
    expect(await kask.waitForLog(({ msg }) => msg.includes('ulimit -n'))).toMatchObject({ limit: 44 });
  });
});

describe('a slow client', () => {
  it('gets 408 or a closed connection after the timeout', async () => {
    kask = await Application.start();
    await exchange(kask.origin, { method: 'PUT', target: TARGET, body: Buffer.alloc(8 * MEBIBYTE) });
    const [silent, head, body, reader] = [
      ...(await open(1)),
      ...(await open(1, HALF_A_HEAD)),
      ...(await open(1, HALF_A_BODY)),
      ...(await open(1)),
    ] as [RawConnection, RawConnection, RawConnection, RawConnection];
    reader.pause();
    await reader.deliver(get());

    await Promise.all([silent.untilEnded(), head.untilEnded()]);
    expect(silent.rest).toBe('');
    expect((await head.answer()).status).toBe(408);
    expect(openOf([body])).toBe(1);
    await untilClosedFor('slow_request', 2);
    await untilClosedFor('slow_reader', 1);
    expect((await body.answer('PUT')).status).toBe(408);
    destroy([silent, head, body, reader]);
  });

  it('occupies memory for at most four of the largest responses', async () => {
    const { pid } = await startProcess(COLLECTING);
    await exchange(kask.origin, { method: 'PUT', target: TARGET, body: Buffer.alloc(8 * MEBIBYTE) });
    const before = residentMib([pid]);
    const readers = await open(40);
    for (const each of readers) {
      each.pause();
      await each.deliver(get());
    }
    // On a slow machine, a late reader is not refused, but replaces an early one.
    const replaced = await eventually(async () => {
      const { 'GET 503': refused = 0 } = await requestCounts(kask);
      const closed = await closedFor('slow_reader');
      expect(refused).toBeGreaterThan(0);
      expect(refused + closed).toBe(readers.length - 4);
      return closed;
    }, 60_000);
    // The service refuses another large response until the oldest reader has had five seconds.
    await eventually(async () => {
      const { status, body } = await exchange(kask.origin, { target: TARGET });
      expect([status, body.length]).toEqual([200, 8 * MEBIBYTE]);
    }, 60_000);
    expect(await closedFor('slow_reader')).toBe(replaced + 1);
    expect(await requestCounts(kask)).toMatchObject({ 'GET 499': replaced + 1 });
    expect(residentMib([pid]) - before).toBeLessThan(128);
    destroy(readers);
  });

  it('occupies a limited amount of memory with incomplete bodies', async () => {
    const { pid } = await startProcess();
    const before = residentMib([pid]);
    const part = requestBytes({ method: 'PUT', target: TARGET, body: Buffer.alloc(60_000) }).subarray(0, -1);
    const writers = await open(1_000, part);
    expect((await exchange(kask.origin, { method: 'PUT', target: TARGET, body: 'x' })).status).toBe(201);
    expect(openOf(writers)).toBeGreaterThan(200);
    expect(openOf(writers)).toBeLessThan(300);
    expect(await closedFor('slow_request')).toBeGreaterThan(700);
    expect(residentMib([pid]) - before).toBeLessThan(96);
    destroy(writers);
  });
});

it('requests that are not HTTP are counted, and logged up to a limit', async () => {
  kask = await Application.start();
  const connections = await open(500);
  for (const each of connections) each.send('garbage\r\n\r\n');
  for (const each of connections) expect((await each.answer()).status).toBe(400);
  destroy(connections);
  expect(await closedFor('not_http')).toBe(500);
  await kask.waitForLog(({ lines }) => Number(lines) > 0);
  const written = (): number => kask.logs().filter(({ msg }) => msg === 'invalid HTTP request').length;
  const leftOut = (): number => kask.logs().reduce((sum, { lines }) => sum + Number(lines ?? 0), 0);
  await eventually(() => Promise.resolve(expect(written() + leftOut()).toBe(500)), 10_000);
  expect(written()).toBeGreaterThanOrEqual(50);
});
