import { readFileSync } from 'node:fs';
import { Application } from '../../harness/service/application.js';
import { createCertificates } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { exchange, RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import {
  ALL_BYTES,
  BASE,
  describeHttpContract,
  MISS,
  NOT_HTTP,
  problem,
  parsed,
  parsedLast,
  value,
} from '../../contract/http-contract.js';

// The only pass of the contract against the build, which is ESM, while Jest runs the sources as CommonJS.
describeHttpContract((settings) => KaskProcess.start(settings));

it('listens on 127.0.0.1 only with listen_address: localhost', async () => {
  const local = await Application.start({ listen_address: 'localhost' });
  expect(local.origin).toMatch(/^http:\/\/127\.0\.0\.1:/);
  expect((await exchange(local.origin, { target: '/healthz' })).status).toBe(200);
  const other = RawConnection.open(local.origin.replace('127.0.0.1', '[::1]'));
  await expect(other).rejects.toThrow(/ECONNREFUSED|EADDRNOTAVAIL|EAFNOSUPPORT/);
});

describe('with the docs page', () => {
  let kask: KaskProcess;
  // Only the build has the files of the page.
  beforeAll(async () => (kask = await KaskProcess.start({ storage: 'embedded', docs_page: true })));
  afterAll(() => kask?.stop());

  it.each([
    ['localhost:8080', 'http://localhost:8080', 201],
    ['127.0.0.1', 'http://127.0.0.1', 201],
    ['[::1]:8080', 'http://[::1]:8080', 201],
    ['127.0.0.1:8080', 'http://evil.example', 403],
    ['127.0.0.1:8080', 'http://127.0.0.1:9090', 403],
    ['localhost', 'http://localhost.evil.example', 403],
    // DNS rebinding: the owner of this name can point it to the address of the service.
    ['evil.example:8080', 'http://evil.example:8080', 403],
    ['kask.test', undefined, 201],
  ])('answers a write with Host %s and Origin %s with %i', async (Host, origin, status) => {
    const headers = { Host, ...(origin !== undefined && { Origin: origin }) };
    const answer = await exchange(kask.origin, { method: 'PUT', target: `${BASE}key`, headers, body: 'x' });
    expect(answer.status).toBe(status);
  });
});

describe('with TLS', () => {
  const certificates = createCertificates({ addresses: ['127.0.0.1'] });
  const ca = readFileSync(certificates.ca);
  let secure: Application;

  beforeAll(async () => {
    const tls = { cert: certificates.serverCertificate, key: certificates.serverKey };
    secure = await Application.start({ tls });
  });

  it('serves sessions', async () => {
    const target = `${BASE}key`;
    expect((await exchange(secure.origin, { method: 'PUT', target, body: ALL_BYTES }, ca)).status).toBe(201);
    expect(parsed(await exchange(secure.origin, { target }, ca))).toEqual(value(ALL_BYTES));
    expect(parsed(await exchange(secure.origin, { target: `${BASE}absent` }, ca))).toEqual(
      problem(404, MISS, `${BASE}:key`),
    );
  });

  it('answers unparsable requests like without TLS', async () => {
    const connection = await RawConnection.open(secure.origin, ca);
    connection.send('nonsense\r\n\r\n');
    expect(parsedLast(await connection.answer())).toEqual(problem(400, NOT_HTTP, '/'));
    connection.destroy();
    const answer = await exchange(secure.origin, { target: BASE, headers: { X: 'x'.repeat(17_000) } }, ca);
    expect(answer.status).toBe(431);
  });

  it('closes connections without TLS', async () => {
    const connection = await RawConnection.open(secure.origin.replace('https', 'http'));
    connection.send(requestBytes({ target: `${BASE}key` }));
    await connection.untilEnded();
    connection.destroy();
    expect((await exchange(secure.origin, { target: '/healthz' }, ca)).status).toBe(200);
  });
});
