import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { HttpConnection } from '../../../src/http/server/connections/connection.js';
import { SessionStore } from '../../../src/modules/storage/session.store.js';
import { createCertificates } from '../../harness/http/certificates.js';
import { exchange, type RawRequest, requestBytes } from '../../harness/http/raw-http.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';

const certificates = createCertificates({ addresses: ['127.0.0.1'] });
const ca = readFileSync(certificates.ca);

let kask: Application;
afterEach(() => jest.restoreAllMocks());

/**
 * Sends a request and leaves in the same turn of the event loop, which Kask shares with the test. So the
 * client has gone before Kask reads the request. Resolves when Kask has handled the request.
 */
async function abandon(request: RawRequest, leave: 'end' | 'destroy' | 'resetAndDestroy'): Promise<void> {
  const server = kask.app.getHttpServer();
  const { hostname: host, port, protocol } = new URL(kask.origin);
  const tcp = connect(Number(port), host).setNoDelay();
  const client = protocol === 'https:' ? connectTls({ host, ca, socket: tcp }) : tcp;
  client.on('error', () => undefined).resume();
  await Promise.all([once(server, 'connection'), once(client, client === tcp ? 'connect' : 'session')]);
  await new Promise(setImmediate); // TLS delays a write that is made during one of its events.
  client.write(requestBytes(request));
  tcp[leave]();
  const [, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
  await eventually(() => expect(response.writableEnded).toBe(true));
  client.destroy();
}

describe.each([
  ['without TLS', {}],
  ['with TLS', { tls: { cert: certificates.serverCertificate, key: certificates.serverKey } }],
])('%s', (_, settings) => {
  beforeAll(async () => void (kask = await Application.start(settings)));

  describe.each([
    ['closed the connection', 'destroy'],
    ['closed its sending side', 'end'],
    ['reset the connection', 'resetAndDestroy'],
  ] as const)('after its client has %s', (_, leave) => {
    it.each([
      ['a GET', { method: 'GET' }],
      ['a HEAD', { method: 'HEAD' }],
      ['a PUT', { method: 'PUT', body: 'abandoned' }],
      ['a POST', { method: 'POST', body: 'abandoned' }],
      ['a PUT of several TLS records', { method: 'PUT', body: Buffer.alloc(20_000) }],
      ['a PATCH', { method: 'PATCH', headers: { 'Kask-TTL': '1' } }],
    ])('%s does not reach the store, and counts as 499', async (_, request) => {
      const target = kask.path('key');
      await exchange(kask.origin, { method: 'PUT', target, body: 'value' }, ca);
      const store = kask.app.get(SessionStore);
      const spies = (['get', 'set', 'renew'] as const).map((method) => jest.spyOn(store, method));
      const countDisconnects = async () => {
        const { body } = await exchange(kask.origin, { target: '/metrics' }, ca);
        return parseInt(
          String(body).split(`\nhttp_requests_total{code="499",method="${request.method}"}`)[1]!,
        );
      };
      const before = await countDisconnects();
      await abandon({ ...request, target }, leave);
      expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 0]);
      expect(await countDisconnects()).toBe(before + 1);
    });

    it('a DELETE applies', async () => {
      const target = kask.path('key');
      await exchange(kask.origin, { method: 'PUT', target, body: 'value' }, ca);
      await abandon({ method: 'DELETE', target }, leave);
      expect((await exchange(kask.origin, { target }, ca)).status).toBe(404);
    });
  });
});

it('a write does not undo a logout that arrives after its client was last seen connected', async () => {
  kask = await Application.start();
  const check = jest.spyOn(HttpConnection.prototype, 'isStillConnected').mockImplementation(async () => {
    await kask.http.delete(kask.path('key')).expect(204);
    return true;
  });
  await kask.http.put(kask.path('key')).send('value').expect(201);
  expect(check).toHaveBeenCalledTimes(1);
  check.mockRestore();
  await kask.http.get(kask.path('key')).expect(404);
});
