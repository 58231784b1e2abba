import { readFileSync } from 'node:fs';
import { METHODS } from 'node:http';
import path from 'node:path';
import { Application } from '../../harness/service/application.js';
import { createCertificates } from '../../harness/http/certificates.js';
import { type Metric, section } from '../../harness/monitoring/documented-metrics.js';
import { tally } from '../../harness/monitoring/metrics.js';
import { exchange, LAST_CHUNK, type RawRequest } from '../../harness/http/raw-http.js';
import { SESSION_RESPONSES } from '../../harness/http/session-responses.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const BASE = '/sessions/v1/';
/** Existing dashboards expect these. */
const BUCKETS = ['0.001', '0.0025', '0.005', '0.01', '0.025', '0.05', '0.1', '0.25', '0.5', '1', '+Inf'];
const MARK = 'mArKeDkEy';

interface Sample {
  name: string;
  labels: Record<string, string>;
  value: number;
}

const directory = temporaryDirectory();
const certificates = createCertificates({ addresses: ['127.0.0.1'] });
const ca = readFileSync(certificates.ca);

const key_file = path.join(directory, 'keys');
new KeyFileWriter().write(key_file, ['value a', 'row a']);

const EMBEDDED = { max_value_bytes: 1_000 };
/** Its Cassandra node refuses connections. */
const DISCONNECTED = {
  storage: 'cassandra',
  cassandra: { hosts: ['127.0.0.1'], port: 1, local_dc: 'dc1', connect_timeout_ms: 500 },
};
/** With all settings that add metrics. */
const COMPLETE = {
  encryption: { key_file },
  namespaces: { locks: { keys: ['*:lock'], write_bytes_per_second: 1_000 } },
  tls: { cert: certificates.serverCertificate, key: certificates.serverKey },
};

async function scrape(service: Application): Promise<string> {
  return (await exchange(service.origin, { target: '/metrics' }, ca)).body.toString();
}

function samplesIn(text: string, metric = /./): Sample[] {
  const lines = text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm);
  const samples = [...lines].map(([, name = '', labels = '', value]) => {
    const pairs = [...labels.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)];
    return {
      name,
      labels: Object.fromEntries(pairs.map(([, label, text]) => [label, text])) as Record<string, string>,
      value: Number(value),
    };
  });
  return samples.filter(({ name }) => metric.test(name));
}

/** The values of a metric by its labels, such as `{ 'GET 200': 3 }`. Samples of 0 are left out. */
function valuesOf(text: string, metric: string, ...labelNames: string[]): Record<string, number> {
  const samples = samplesIn(text, new RegExp(`^${metric}$`)).filter(({ value }) => value > 0);
  return Object.fromEntries(
    samples.map(({ labels, value }) => [labelNames.map((name) => labels[name]).join(' '), value]),
  );
}

const chunked = (size: number): string => `${size.toString(16)}\r\n${'x'.repeat(size)}\r\n${LAST_CHUNK}`;

const COUNTED: RawRequest[] = [
  { method: 'GET', target: `${BASE}absent` },
  { method: 'HEAD', target: `${BASE}absent` },
  { method: 'POST', target: `${BASE}key`, body: 'x' },
  { method: 'PUT', target: `${BASE}key`, body: 'y' },
  { method: 'GET', target: `${BASE}key` },
  { method: 'GET', target: `http://other.test${BASE}key` },
  { method: 'HEAD', target: `${BASE}key` },
  { method: 'DELETE', target: `${BASE}key` },
  { method: 'DELETE', target: `${BASE}key` },
  { method: 'POST', target: `${BASE}key` },
  { method: 'PUT', target: `${BASE}key`, body: 'x'.repeat(1_001) },
  { method: 'POST', target: `${BASE}key`, headers: { 'Transfer-Encoding': 'chunked' }, body: chunked(1_001) },
  { method: 'GET', target: `${BASE}key?a=b` },
  { method: 'GET', target: `${BASE}%FF` },
  { method: 'GET', target: `${BASE}%zz` },
  { method: 'GET', target: BASE },
  { method: 'GET', target: `${BASE}a/b` },
  { method: 'PATCH', target: `${BASE}key`, body: 'x' },
  { method: 'PATCH', target: `${BASE}key` },
  { method: 'PUT', target: `${BASE}key`, headers: { 'If-None-Match': '*' }, body: 'x' },
  { method: 'OPTIONS', target: `${BASE}a/b?c` },
  { method: 'PURGE', target: `${BASE}%zz` },
  { method: 'GET', target: `${BASE}key`, headers: { Expect: 'the-moon' } },
  { method: 'PUT', target: `${BASE}kept`, body: 'x' },
];
const NOT_COUNTED: RawRequest[] = [
  ...['/healthz', '/healthz/live', '/healthz/ready', '/metrics', '/openapi'].flatMap(
    (target): RawRequest[] => [{ target }, { method: 'POST', target, body: 'x' }],
  ),
  { target: '/sessions/v1' },
  { target: '/nothing' },
  { target: '/%zz' },
  { method: 'POST', target: '/sessions/v2/key', body: 'x' },
  { method: 'BOGUS', target: `${BASE}key` },
  { target: `${BASE}key`, headers: { 'X-Overflow': 'x'.repeat(17_000) } },
];

/** Returns the metrics of a service that has answered requests of all kinds. */
async function scrapeAfterRequests(settings: object): Promise<string> {
  const kask = await Application.start(settings);
  for (const request of COUNTED) await exchange(kask.origin, request, ca);
  return scrape(kask);
}

describe('requests', () => {
  it('under base_uri are counted with the status that the client saw, and so are their storage operations', async () => {
    const kask = await Application.start(EMBEDDED);
    const seen: string[] = [];
    for (const request of COUNTED)
      seen.push(`${request.method} ${(await exchange(kask.origin, request)).status}`);
    for (const request of NOT_COUNTED) await exchange(kask.origin, request);
    const text = await scrape(kask);
    expect(valuesOf(text, 'http_requests_total', 'method', 'code')).toEqual(tally(seen));
    expect(valuesOf(text, 'http_request_duration_seconds_count', 'method', 'code')).toEqual(tally(seen));
    expect(text).toMatch(/^kask_http_requests_in_flight 0$/m);
    expect(valuesOf(text, 'kask_storage_operations_total', 'operation', 'result')).toEqual({
      'delete ok': 2,
      'get miss': 3,
      'get ok': 3,
      'set ok': 3,
      'renew miss': 1,
    });
    const timed = valuesOf(text, 'kask_storage_operation_duration_seconds_count', 'operation');
    expect(timed).toEqual({ delete: 2, get: 6, set: 3, renew: 1 });
    expect(text).toMatch(/^kask_embedded_sessions 1$/m);
    expect(text).toMatch(/^kask_storage_up 1$/m);
    expect(new Set(seen.map((request) => request.split(' ')[1]))).toEqual(
      new Set(['200', '201', '204', '400', '404', '405', '413', '415']),
    );
  });

  it('are counted as failures if the storage is away', async () => {
    const disconnected = await Application.start(DISCONNECTED);
    const methods = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'];
    for (const method of methods) {
      const body = method === 'PATCH' ? undefined : 'x';
      await exchange(disconnected.origin, { method, target: `${BASE}key`, body });
    }
    const text = await scrape(disconnected);
    const failed = methods.map((method) => `${method} 503`);
    expect(valuesOf(text, 'http_requests_total', 'method', 'code')).toEqual(tally(failed));
    expect(valuesOf(text, 'kask_storage_operations_total', 'operation', 'result')).toEqual({
      'delete unavailable': 1,
      'get unavailable': 2,
      'set unavailable': 2,
      'renew unavailable': 1,
    });
    expect(text).toMatch(/^kask_storage_up 0$/m);
    expect(text).toContain('kask_storage_failure_info{reason="not connected to Cassandra"} 1\n');
  });
});

it('has the default TTL of each namespace', async () => {
  const namespaces = { own: { keys: ['own:*'], default_ttl: 5 }, inherited: { keys: ['inherited:*'] } };
  const text = await scrape(await Application.start({ default_ttl: 60, namespaces }));
  const ttls = valuesOf(text, 'kask_namespace_default_ttl_seconds', 'namespace');
  expect(ttls).toEqual({ own: 5, inherited: 60, other: 60 });
});

// `rate` misses the events of a series that begins above 0.
it.each([
  ['answers', EMBEDDED],
  ['fails', DISCONNECTED],
])('a service that %s requests starts the series of the alerts and panels at 0', async (_, settings) => {
  const kask = await Application.start(settings);
  // No alert or panel needs the methods that Kask refuses, or the durations of other requests than successful
  // reads.
  const isNeeded = ({ name, labels: { code = '', method = '', route } }: Sample): boolean => {
    // Of the requests by route, the dashboard shows those with a wrong path.
    if (route !== undefined) return route === 'unmatched' && code === '404';
    return name.startsWith('http_request_duration')
      ? /^(GET|HEAD) (200|404)$/.test(`${method} ${code}`)
      : code !== '405';
  };
  const series = async (): Promise<string[]> =>
    samplesIn(await scrape(kask), /^(http|kask)_/)
      .filter(isNeeded)
      .map(({ name, labels }) => name + JSON.stringify(labels));
  const first = await series();
  for (const request of COUNTED) await exchange(kask.origin, request);
  expect((await series()).filter((each) => !first.includes(each))).toEqual([]);
  expect(first).toContain('kask_storage_operations_total{"operation":"get","result":"rejected"}');
  expect(first).toContain('kask_http_route_requests_total{"route":"unmatched","code":"404","method":"GET"}');
  expect(first).toContain('http_requests_total{"code":"499","method":"DELETE"}');
  for (const { code, method } of SESSION_RESPONSES)
    expect(first).toContain(`http_requests_total{"code":"${code}","method":"${method}"}`);
});

it('histograms have the buckets that dashboards expect', async () => {
  const text = await scrapeAfterRequests(EMBEDDED);
  for (const metric of ['http_request_duration_seconds', 'kask_storage_operation_duration_seconds']) {
    const bounds = samplesIn(text, new RegExp(`^${metric}_bucket$`)).map(({ labels }) => labels.le);
    expect(bounds.slice(0, BUCKETS.length)).toEqual(BUCKETS);
    expect(bounds.length % BUCKETS.length).toBe(0);
  }
});

it('includes the metrics of the process', async () => {
  const samples = samplesIn(await scrape(await Application.start()), /^(process|nodejs)_/);
  expect(samples.length).toBeGreaterThan(20);
});

it('reports the active time of the event loop in seconds, however often it is scraped', async () => {
  const kask = await Application.start();
  const activeSeconds = () => performance.eventLoopUtilization().active / 1_000;
  for (let i = 0; i < 2; i++) {
    const before = activeSeconds();
    const [sample] = samplesIn(await scrape(kask), /^kask_event_loop_active_seconds_total$/);
    expect(sample?.value).toBeGreaterThan(before);
    expect(sample?.value).toBeLessThan(activeSeconds());
  }
});

describe('labels', () => {
  it('of kask_build_info equal the response of /healthz', async () => {
    const kask = await Application.start(EMBEDDED);
    const health = JSON.parse(String((await exchange(kask.origin, { target: '/healthz' })).body)) as object;
    const [info] = samplesIn(await scrape(kask), /^kask_build_info$/);
    expect(Object.keys(info!.labels).sort()).toEqual(['build_date', 'build_host', 'go_version', 'version']);
    expect(health).toMatchObject(info!.labels);
    expect(info!.value).toBe(1);
  });

  it('contain no key, and have a bounded number of values', async () => {
    const kask = await Application.start(EMBEDDED);
    const methods = [...METHODS.filter((method) => method !== 'CONNECT'), MARK, 'get'];
    const attack = async (round: string): Promise<Sample[]> => {
      for (const method of methods) {
        for (const rest of ['', `?${MARK}`, `/${MARK}`, '%zz', '%FF']) {
          const target = BASE + MARK + round + rest;
          const headers = { 'X-Request-ID': MARK, 'Content-Type': MARK, 'User-Agent': MARK };
          await exchange(kask.origin, { method, target, headers, body: MARK });
        }
        await exchange(kask.origin, { method, target: `/${MARK}`, body: MARK });
      }
      const text = await scrape(kask);
      expect(text).not.toContain(MARK);
      return samplesIn(text, /^(http|kask)_/);
    };
    // A scrape is counted too.
    await scrape(kask);
    const first = await attack('a');
    expect(await attack('b')).toHaveLength(first.length);
  });
});

describe('docs/run/metrics.md', () => {
  const ALWAYS = section('Always');

  it.each([
    [['`storage: embedded`'], EMBEDDED],
    [['`storage: cassandra`'], DISCONNECTED],
    [
      ['`storage: embedded`', '`tls.cert`', '`encryption.key_file`', '`namespaces.*.write_bytes_per_second`'],
      COMPLETE,
    ],
  ])('lists exactly the metrics of a service with %s', async (sections, settings) => {
    // These have no series without a client certificate. client-certificate-metrics.e2e-spec.ts checks their
    // labels.
    const ofClients = section('Client certificates').map((metric) => ({ ...metric, labels: [] }));
    const documented = [
      ...ALWAYS,
      ...ofClients,
      ...sections.flatMap((setting) => section(`With ${setting}`)),
    ];
    const text = await scrapeAfterRequests(settings);
    const exposed = [...text.matchAll(/^# TYPE ((?:http|kask)_\S+) (\S+)$/gm)].map(
      ([, name = '', type = '']) => {
        const [sample] = samplesIn(text, new RegExp(`^${name}(_count)?$`));
        return { name, type, labels: Object.keys(sample?.labels ?? {}).sort() };
      },
    );
    const byName = (a: Metric, b: Metric) => (a.name < b.name ? -1 : 1);
    const expected = documented.map(({ name, type, labels }) => ({ name, type, labels }));
    expect(exposed.sort(byName)).toEqual(expected.sort(byName));
  });

  it('lists every value of a label', async () => {
    const documented = [...ALWAYS, ...section('With `storage: cassandra`')];
    for (const { name, labels } of [
      ...samplesIn(await scrapeAfterRequests(EMBEDDED)),
      ...samplesIn(await scrapeAfterRequests(DISCONNECTED)),
    ]) {
      const metric = documented.find((each) => each.name === name.replace(/_(bucket|sum|count)$/, ''));
      for (const [label, value] of Object.entries(labels)) {
        const possible = metric?.values.get(label);
        // A 405 is counted for every method that Node.js knows.
        if (possible && !(label === 'method' && labels.code === '405'))
          expect([name, label, possible]).toEqual([name, label, expect.arrayContaining([value])]);
      }
    }
  });
});
