import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createCertificates } from '../../harness/http/certificates.js';
import { exchange } from '../../harness/http/raw-http.js';
import { EnvoyProcess } from '../../harness/kubernetes/envoy.js';
import { fetchHelm } from '../../harness/kubernetes/helm.js';
import { writeSidecar } from '../../harness/kubernetes/sidecar.js';
import { freePorts } from '../../harness/system/free-ports.js';

jest.setTimeout(60_000);
const WRITES = ['POST', 'PUT', 'PATCH', 'DELETE'];
const RETRY_HEADERS = {
  'x-envoy-retry-on': '5xx,reset',
  'x-envoy-max-retries': '3',
  'x-envoy-hedge-on-per-try-timeout': 'true',
  'x-envoy-upstream-rq-per-try-timeout-ms': '200',
};
/** The default of older versions of Envoy, which the chart supports too. */
const PRIVATE_IS_INTERNAL =
  'internal_address_config: {cidr_ranges: [{address_prefix: 10.0.0.0, prefix_len: 8}]}';

const certificates = createCertificates({ addresses: ['127.0.0.1'] });
let envoy: EnvoyProcess | undefined;
/** The methods of the requests that have reached the service. */
let arrived: string[];

/** Stands in for the service. The path of a request says how it fails. */
const service = createServer((request, response) => {
  arrived.push(request.method as string);
  if (request.url === '/504') response.writeHead(504, { 'content-length': 0 }).end();
  if (request.url === '/reset') request.socket.destroy();
});

// Downloads Helm and Envoy the first time.
beforeAll(async () => {
  await Promise.all([fetchHelm(), EnvoyProcess.fetch(), once(service.listen(0, '127.0.0.1'), 'listening')]);
}, 300_000);
afterAll(() => service.close());
afterEach(() => envoy?.stop());

async function startSidecar(mesh: object, upstreamPort = (service.address() as AddressInfo).port) {
  const { file, port, telemetryPort } = await writeSidecar({
    client_auth: 'none',
    upstreamPort,
    certificates,
    mesh: { upstream_timeout: '2s', ...mesh },
  });
  const config = readFileSync(file, 'utf8');
  writeFileSync(file, config.replace(/^( +)stat_prefix: ingress.*/m, `$&\n$1${PRIVATE_IS_INTERNAL}`));
  envoy = await EnvoyProcess.start(file);
  const ca = readFileSync(certificates.ca);
  const send = (method: string, target: string, headers?: Record<string, string>) =>
    exchange(`https://127.0.0.1:${port}`, { method, target, headers, body: '' }, ca);
  return { send, telemetryPort };
}

describe('a write or delete that has reached the service', () => {
  it.each<[name: string, mesh: object, headers: Record<string, string>, isReadRetried: boolean]>([
    [
      'retry_on: 5xx and a timeout for each try',
      { upstream_retry_policy: { retry_on: '5xx', num_retries: 2, per_try_timeout: '0.2s' } },
      {},
      true,
    ],
    [
      'a policy that names the methods of writes, in camel case',
      {
        upstream_retry_policy: {
          retryOn: 'gateway-error',
          perTryTimeout: '0.2s',
          retriableRequestHeaders: ['GET', ...WRITES].map((exact) => ({
            name: ':method',
            stringMatch: { exact },
          })),
        },
      },
      {},
      true,
    ],
    [
      'headers that the site adds',
      {
        upstream_retry_policy: { retry_on: 'connect-failure', per_try_timeout: '0.2s' },
        request_headers_to_add: Object.entries(RETRY_HEADERS).map(([header, value]) => ({ header, value })),
      },
      {},
      true,
    ],
    ['headers of a client', {}, { ...RETRY_HEADERS, 'x-forwarded-for': '10.0.0.1' }, false],
  ])('is not sent again with %s', async (_, mesh, headers, isReadRetried) => {
    const { send } = await startSidecar(mesh);
    for (const failure of ['/504', '/reset', '/silence']) {
      arrived = [];
      await Promise.all(['GET', ...WRITES].map((method) => send(method, failure, headers)));
      const writes = arrived.filter((method) => method !== 'GET');
      expect({ failure, writes: writes.sort(), isReadRetried: arrived.length > writes.length + 1 }).toEqual({
        failure,
        writes: WRITES.toSorted(),
        isReadRetried,
      });
    }
  });
});

it.each([
  [{ retry_on: '5xx', num_retries: 2 }, 2],
  [{ retry_on: 'retriable-4xx', num_retries: 2 }, 0],
])('with %j, a delete for which the sidecar cannot connect has %d retries', async (policy, retries) => {
  const [closedPort] = await freePorts(1);
  const { send, telemetryPort } = await startSidecar({ upstream_retry_policy: policy }, closedPort);
  expect((await send('DELETE', '/key')).status).toBe(503);
  const metrics = await fetch(`http://127.0.0.1:${telemetryPort}/stats/prometheus`);
  expect(await metrics.text()).toContain(
    `envoy_cluster_upstream_rq_retry{envoy_cluster_name="LOCAL_sessions"} ${retries}\n`,
  );
});

it("adds the site's other headers to reads and writes", async () => {
  const { send } = await startSidecar({ request_headers_to_add: [{ header: 'x-site', value: 'eqiad' }] });
  for (const method of ['GET', 'PUT']) {
    arrived = [];
    const received = once(service, 'request');
    await send(method, '/504');
    expect((await received)[0]).toMatchObject({ headers: { 'x-site': 'eqiad' } });
  }
});
