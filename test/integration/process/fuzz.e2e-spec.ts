import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import * as fc from 'fast-check';
import { forwardedAs } from '../../harness/http/forwarded-certificate.js';
import { eventually } from '../../harness/poll.js';
import { createCertificates } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { metric, scrape } from '../../harness/monitoring/metrics.js';
import { exchange, RawConnection, requestBytes } from '../../harness/http/raw-http.js';

jest.setTimeout(120_000);

const IDENTITY = 'spiffe://test/mediawiki';
/** Part of every session key. No log line or metric may contain it. */
const KEY = 'SECRETSESSION';
const FORWARDED = { 'X-Forwarded-Client-Cert': forwardedAs(IDENTITY) };

const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array).toString('latin1'));
const special = fc.constantFrom('%00', '%zz', '%c3%28', '../../', '//', '?', '"', ',;=', '__proto__', '-1');
const text = fc.oneof({ weight: 8, arbitrary: fc.string() }, { weight: 2, arbitrary: special }, bytes);
const long = fc.tuple(special, fc.nat(20_000)).map(([part, times]) => part.repeat(times));
const method = fc.constantFrom('GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS', 'TRACE', 'get');
const target = fc.oneof(
  { weight: 8, arbitrary: text.map((key) => `/sessions/v1/${KEY}${encodeURIComponent(key)}`) },
  text.map((key) => `/sessions/v1/${KEY}${key}`),
  fc.oneof(text, long),
);
const headerName = fc.constantFrom(
  ...['Connection', 'Content-Length', 'Content-Type', 'Expect', 'Host', 'If-Match', 'If-None-Match'],
  ...[
    'Kask-Final',
    'Kask-TTL',
    'Range',
    'Trailer',
    'Transfer-Encoding',
    'Upgrade',
    'X-Forwarded-Client-Cert',
  ],
  ...['X-Request-ID', 'traceparent', '__proto__'],
);
const headerValue = fc.oneof(fc.constantFrom('chunked', 'close', '100-continue', '0', '+5', '*'), text);
const request = fc
  .record({
    method,
    target,
    headers: fc
      .dictionary(headerName, headerValue, { maxKeys: 2 })
      .map((headers) => ({ ...FORWARDED, ...headers })),
    body: fc.option(bytes, { nil: undefined }),
  })
  .map(requestBytes);
/** Replaces bytes anywhere in a request, or ends it early. */
const damaged = fc
  .tuple(request, fc.double({ min: 0, max: 1, noNaN: true }), bytes, fc.boolean())
  .map(([whole, share, replacement, endsEarly]) => {
    const at = Math.floor(share * whole.length);
    const rest = endsEarly ? [] : [whole.subarray(at + replacement.length)];
    return Buffer.concat([whole.subarray(0, at), Buffer.from(replacement, 'latin1'), ...rest]);
  });

/** Sends bytes on a connection of their own and returns the statuses of all responses. */
async function statusesOf(origin: string, sent: Buffer, ca?: Buffer): Promise<number[]> {
  const connection = await RawConnection.open(origin, ca);
  connection.send(sent);
  for (let i = 0; i < 10 && connection.rest === '' && !connection.ended; i++) await sleep(5);
  connection.finish();
  await connection.untilEnded();
  connection.destroy();
  return [...connection.rest.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map(([, status]) => Number(status));
}

const certificates = createCertificates({ addresses: ['127.0.0.1'] });

describe.each([
  ['without authentication', {}],
  ['over TLS', { tls: { cert: certificates.serverCertificate, key: certificates.serverKey } }],
  [
    'with authentication',
    { authentication: 'required', authorization: { clients: { [IDENTITY]: { may: ['read', 'write'] } } } },
  ],
])('random and damaged requests, %s', (_title, settings) => {
  const ca = 'tls' in settings ? readFileSync(certificates.ca) : undefined;
  let kask: KaskProcess;
  beforeAll(async () => {
    kask = await KaskProcess.start({
      storage: 'embedded',
      management: { listen_address: '127.0.0.1', listen_port: 0 },
      ...settings,
    });
  });
  afterAll(() => kask?.stop());

  async function expectService(): Promise<void> {
    const session = { target: kask.path(`${KEY} of another client`), headers: FORWARDED };
    const stored = await exchange(kask.origin, { ...session, method: 'PUT', body: 'value' }, ca);
    const found = await exchange(kask.origin, session, ca);
    expect([stored.status, found.status, String(found.body)]).toEqual([201, 200, 'value']);
  }

  it('cause no server error, and do not disturb other clients', async () => {
    const batch = fc.array(fc.oneof({ weight: 2, arbitrary: request }, damaged), {
      minLength: 20,
      maxLength: 20,
    });
    const property = fc.property(batch, async (requests) => {
      const [statuses] = await Promise.all([
        Promise.all(requests.map((each) => statusesOf(kask.origin, each, ca))),
        statusesOf(kask.origin.replace('https:', 'http:'), requests[0] as Buffer),
        expectService(),
      ]);
      expect(statuses.flat().filter((status) => status >= 500)).toEqual([]);
    });
    // A TLS handshake takes longer than many requests.
    await fc.assert(property, { numRuns: ca ? 20 : 100 });
  });

  it('leave the service healthy, no connection open, and no session key in its logs and metrics', async () => {
    expect((await exchange(kask.management, { target: '/healthz/ready' })).status).toBe(200);
    expect(await metric(kask, 'kask_http_requests_in_flight')).toBe(0);
    // The request for the metric has a connection itself.
    await eventually(async () => expect(await metric(kask, 'kask_http_connections')).toBe(1), 10_000);
    const metrics = await scrape(kask);
    expect(kask.logs().filter(({ level }) => level === 'ERROR')).toEqual([]);
    expect(kask.stdout + kask.stderr + metrics).not.toContain(KEY);
    expect(kask.stderr).toBe('');
  });
});
