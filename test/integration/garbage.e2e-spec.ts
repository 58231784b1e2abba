import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { CertificateAuthority } from '../harness/certificates.js';
import { KaskProcess } from '../harness/kask.js';
import { nodeRelease } from '../harness/node-release.js';
import { RawConnection, requestBytes } from '../harness/raw-http.js';
import { REPOSITORY } from '../harness/repository.js';
import { openBackend, type SessionBackend } from '../harness/session-backend.js';

/** Without the last two flags, the results depend on timing. */
const FLAGS = ['--max-semi-space-size=2', '--no-incremental-marking', '--single-threaded-gc'];

/** Prints at the exit by how many MiB the buffers have grown at most since the first response. */
const PRINT_PEAK_OF_BUFFERS = `import { subscribe } from 'node:diagnostics_channel';
  const sizes = [];
  subscribe('http.server.response.finish', () => sizes.push(process.memoryUsage().arrayBuffers));
  process.on('exit', () => console.error(String((Math.max(...sizes) - sizes[0]) / 1_024 ** 2)));`;

const EMBEDDED = { storage: 'embedded', embedded: { path: 'data' } };

jest.setTimeout(300_000);

describe('the service, on the Node.js release of the image', () => {
  it('collects long-lived garbage before the heap has doubled', async () => {
    // Each array survives some minor collections, as a closed TLS connection does. Without incremental marking, only an
    // allocation in the old generation starts a major collection, so the test needs pretenuring.
    const growth = await evaluateInService(`
      process.getBuiltinModule('node:v8').setFlagsFromString('--allocation-site-pretenuring');
      const arrays = Array.from({ length: 20_000 }, () => new Array(128));
      gc();
      const live = process.memoryUsage().heapUsed;
      let peak = 0;
      for (let i = 0; i < 500_000; i++) {
        arrays[i % arrays.length] = new Array(128);
        if (i % 100 === 0) peak = Math.max(peak, process.memoryUsage().heapUsed);
      }
      return peak / live;`);
    expect(growth).toBeLessThan(2);
  });

  // A write allocates about four times the size of its value.
  it.each([
    [8, 'GET', 256],
    [8, 'GET', 1_024],
    [8, 'PUT', 64],
    [16, 'PUT', 1_024],
  ])('collects unused buffers before they take %i MiB: %s of %i KiB', async (maxMib, method, kib) => {
    const kask = await startWith(PRINT_PEAK_OF_BUFFERS);
    const body = Buffer.alloc(kib * 1_024);
    await fetch(kask.url('key'), { method: 'PUT', body });
    for (let i = 0; i < 200; i++) {
      const response = await fetch(kask.url('key'), method === 'PUT' ? { method, body } : {});
      await response.arrayBuffer();
      expect(response.ok).toBe(true);
    }
    await kask.stop();
    expect(parseFloat(kask.stderr)).toBeLessThan(maxMib);
  });

  describe.each(['embedded', 'cassandra'] as const)('with the storage %s', (store) => {
    let backend: SessionBackend;
    beforeAll(async () => (backend = await openBackend(store)));
    afterAll(() => backend.close());

    it.each([
      [304, 'GET', { 'if-none-match': '*' }],
      [412, 'GET', { 'if-match': '"other"' }],
      [412, 'DELETE', { 'if-match': '"other"' }],
      [412, 'PUT', { 'if-none-match': '*' }],
      [204, 'PATCH', {}],
    ])('collects values that it reads but does not send: %i to %s', async (status, method, headers) => {
      const namespaces = { atomic: { keys: ['atomic:*'], table: 'atomic', atomic: true } };
      const kask = await startWith(PRINT_PEAK_OF_BUFFERS, { ...backend.settings, namespaces });
      const url = kask.url(method === 'PATCH' ? 'key' : 'atomic:key');
      await fetch(url, { method: 'PUT', body: Buffer.alloc(256 * 1_024) });
      for (let i = 0; i < 200; i++) {
        const response = await fetch(url, { method, headers, body: method === 'PUT' ? 'value' : null });
        await response.arrayBuffer();
        expect(response.status).toBe(status);
      }
      await kask.stop();
      expect(parseFloat(kask.stderr)).toBeLessThan(8);
    });
  });

  it.each([
    [413, 'PUT', '/v1/key'],
    [200, 'GET', '/v1/key'],
    [404, 'PUT', '/other/key'],
    [400, 'PUT', '/%'],
    [200, 'PUT', '/healthz'],
  ])('collects bodies that it does not need: %i to %s %s', async (status, method, target) => {
    const kask = await startWith(PRINT_PEAK_OF_BUFFERS, { ...EMBEDDED, base_uri: '/v1/' });
    await fetch(kask.url('key'), { method: 'PUT', body: 'value' });
    const request = requestBytes({ method, target, body: 'x'.repeat(9 * 1_024 ** 2) });
    for (let i = 0; i < 20; i++) {
      const connection = await RawConnection.open(kask.origin);
      await connection.deliver(request);
      expect(await connection.answer(method)).toMatchObject({ status });
      connection.finish();
    }
    await kask.stop();
    expect(parseFloat(kask.stderr)).toBeLessThan(8);
  });

  it('collects incomplete bodies before they take 8 MiB', async () => {
    const kask = await startWith(PRINT_PEAK_OF_BUFFERS);
    const request = requestBytes({ method: 'PUT', target: kask.path('key'), body: 'x'.repeat(1_024 ** 2) });
    for (let i = 0; i < 100; i++) {
      const connection = await RawConnection.open(kask.origin);
      await connection.deliver(request.slice(0, -1));
      connection.finish();
      expect(await connection.answer('PUT')).toMatchObject({ status: 400 });
    }
    await kask.stop();
    expect(parseFloat(kask.stderr)).toBeLessThan(8);
  });

  it('shares the memory of a small buffer with few others, so that a minor collection frees it', async () => {
    const poolBytes = await evaluateInService(`
      return Array.from({ length: 100 }, () => Buffer.allocUnsafe(2_000)).at(-1).buffer.byteLength;`);
    expect(poolBytes).toBeLessThan(10_000);
  });

  it('keeps no part of the buffer pool for an open TLS connection', async () => {
    const directory = mkdtempSync(path.join(tmpdir(), 'kask-garbage-'));
    const authority = CertificateAuthority.create(directory, 'Test');
    const { certificate, key } = authority.issueServer('server', { addresses: ['127.0.0.1'] });
    // Each response takes a new part of the pool, as the values of other clients would.
    const script = `import { subscribe } from 'node:diagnostics_channel';
      const sizes = [];
      subscribe('http.server.response.finish', () => {
        for (let i = 0; i < 3; i++) Buffer.allocUnsafe(3_000);
        gc();
        sizes.push(process.memoryUsage().arrayBuffers);
      });
      process.on('exit', () => console.error(String((sizes.at(-1) - sizes[1]) / sizes.length)));`;
    const kask = await startWith(script, { ...EMBEDDED, tls: { cert: certificate, key } });
    for (let i = 0; i < 50; i++) {
      const connection = await RawConnection.open(kask.origin, readFileSync(authority.certificate));
      connection.send(requestBytes({ method: 'GET', target: kask.path('key') }));
      await connection.answer();
    }
    await kask.stop();
    rmSync(directory, { recursive: true });
    expect(parseFloat(kask.stderr)).toBeLessThan(2_000);
  });
});

/** Runs the body of a function in a service that is about to exit, and returns its result. */
async function evaluateInService(body: string): Promise<number> {
  const kask = await startWith(`process.on('exit', () => console.error(String((() => {${body}})())))`);
  await kask.stop();
  return parseFloat(kask.stderr);
}

/** Starts a service that first runs the script. */
async function startWith(script: string, settings: Record<string, unknown> = EMBEDDED): Promise<KaskProcess> {
  const dockerfile = readFileSync(path.join(REPOSITORY, 'Dockerfile'), 'utf8');
  const node = await nodeRelease(/node:(\d+\.\d+\.\d+)/.exec(dockerfile)![1]!);
  const under = [node, ...FLAGS, `--import=data:text/javascript,${encodeURIComponent(script)}`];
  return KaskProcess.start(settings, { under });
}
