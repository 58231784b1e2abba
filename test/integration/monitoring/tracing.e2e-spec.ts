import { writeFileSync } from 'node:fs';
import path from 'node:path';
import request from 'supertest';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { eventually } from '../../harness/poll.js';
import { MisbehavingNode } from '../../harness/cassandra/misbehaving-node.js';
import { untilNotReady, untilReady } from '../../harness/service/readiness.js';
import { freePort } from '../../harness/system/free-ports.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { OtlpReceiver } from '../../harness/monitoring/otlp-receiver.js';
import { EmbeddedStore } from '../../harness/storage/embedded-store.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

/** Part of every session key and value. */
const MARK = 'MARKEDSESSIONKEY';
const SERVER = 2;
const CLIENT = 3;
const ERROR = 2;
const TRACE = '4bf92f3577b34da6a3ce929d0e0e47';
const CALLER = '00f067aa0ba902b7';
/** Span flags in OTLP: sampled, with a local or a remote parent. */
const LOCAL_PARENT = 0x101;
const REMOTE_PARENT = 0x301;

const store = EmbeddedStore.forEachTest();
let receiver: OtlpReceiver;
const directory = temporaryDirectory();
beforeAll(async () => {
  writeFileSync(path.join(directory, 'log-key'), 'a secret of more than thirty-two bytes');
  receiver = await OtlpReceiver.start();
});
afterEach(() => void (receiver.status = 200));
afterAll(() => receiver.stop());

const embedded = (tracing: object, env: Record<string, string> = {}): Promise<KaskProcess> =>
  store.start({ tracing: { endpoint: receiver.endpoint, ...tracing } }, { env });

/** Headers with a trace id that ends with these two digits. */
const calledBy = (digits: string, flags = '01') => ({
  traceparent: `00-${TRACE}${digits}-${CALLER}-${flags}`,
});

describe('a traced request', () => {
  let keyspace: TestKeyspace;
  let kask: KaskProcess;
  const { hosts, port, datacenter } = sharedCassandra();
  beforeAll(async () => {
    keyspace = await uniqueKeyspace();
    kask = await KaskProcess.start({
      cassandra: { hosts, port, keyspace: keyspace.name, local_dc: datacenter },
      log_key_file: path.join(directory, 'log-key'),
      log_level: 'debug',
      service_name: 'sessions',
      tracing: { endpoint: receiver.endpoint, sample_ratio: 0 },
    });
  });
  afterAll(async () => {
    await kask.stop();
    await keyspace.drop();
  });

  it.each([
    ['post', 'POST', 201, ['INSERT'], 'local_quorum', '1'],
    ['get', 'GET', 200, ['SELECT'], 'local_quorum', '2'],
    ['delete', 'DELETE', 204, ['SELECT', 'DELETE'], 'each_quorum', '3'],
    ['get', 'GET', 404, ['SELECT'], 'local_quorum', '4'],
  ] as const)(
    '%s has a span for the request and one for each statement (%s %i)',
    async (method, name, status, verbs, level, digit) => {
      const digits = `${digit}a`;
      await request(kask.origin)
        [method](kask.path(MARK))
        .set({ ...calledBy(digits), tracestate: 'vendor=opaque' })
        .send(method === 'post' ? MARK : undefined)
        .expect(status);
      const [server, ...statements] = await receiver.trace(TRACE + digits, 1 + verbs.length);
      expect(statements.map((span) => span.name)).toEqual(
        verbs.map((verb) => `${verb} ${keyspace.name}.values`),
      );
      const client = statements.at(-1);
      expect(server).toMatchObject({
        parentSpanId: CALLER,
        traceState: 'vendor=opaque',
        flags: REMOTE_PARENT,
        name: `${name} /sessions/v1/:key`,
        kind: SERVER,
        status: {},
        resource: { 'service.name': 'sessions', 'service.version': expect.any(String) as string },
      });
      expect(server?.attributes).toEqual({
        'http.request.method': name,
        'http.route': '/sessions/v1/:key',
        'http.response.status_code': status,
        'url.scheme': 'http',
        'network.protocol.version': '1.1',
        'server.address': '127.0.0.1',
        'kask.session': expect.stringMatching(/^[\da-f]{4}-[\da-f]{16}$/) as string,
      });
      expect(client).toMatchObject({
        parentSpanId: server?.spanId,
        flags: LOCAL_PARENT,
        kind: CLIENT,
        status: {},
        events: [],
      });
      expect(client?.attributes).toEqual({
        'db.system.name': 'cassandra',
        'db.operation.name': verbs.at(-1),
        'db.namespace': keyspace.name,
        'db.collection.name': 'values',
        'cassandra.consistency.level': level,
        'cassandra.speculative_execution.count': 0,
        'kask.attempts': 1,
        'server.address': hosts[0],
        'server.port': port,
      });
      expect(BigInt(client!.startTimeUnixNano)).toBeGreaterThanOrEqual(BigInt(server!.startTimeUnixNano));
      expect(BigInt(client!.endTimeUnixNano)).toBeLessThanOrEqual(BigInt(server!.endTimeUnixNano));
      const line = await kask.waitForLog(({ trace_id }) => trace_id === TRACE + digits);
      expect(line).toMatchObject({ msg: 'session request', session: server?.attributes['kask.session'] });
    },
  );

  it('without the sampled flag has no spans, and no trace_id in the log', async () => {
    const digits = '5a';
    const headers = { ...calledBy(digits, '00'), 'X-Request-ID': digits };
    await request(kask.origin).get(kask.path(MARK)).set(headers).expect(404);
    const line = await kask.waitForLog(({ request_id }) => request_id === digits);
    expect(line).not.toHaveProperty('trace_id');
    // A later trace has arrived, so an earlier one would have too.
    await request(kask.origin).get(kask.path(MARK)).set(calledBy('6a')).expect(404);
    await receiver.trace(`${TRACE}6a`, 2);
    expect(receiver.spans.filter(({ traceId }) => traceId === TRACE + digits)).toEqual([]);
  });
});

it('a failed request has the error in both spans', async () => {
  const node = await MisbehavingNode.start({ port: await freePort() });
  const kask = await KaskProcess.start({
    cassandra: { hosts: [node.address], port: node.port, local_dc: node.datacenter },
    tracing: { endpoint: receiver.endpoint, sample_ratio: 0 },
  });
  await untilReady(kask);
  await node.stop();
  await untilNotReady(kask, /./);
  await request(kask.origin).get(kask.path(MARK)).set(calledBy('c0')).expect(503);
  const [server, client] = await receiver.trace(`${TRACE}c0`, 2);
  for (const span of [server, client]) {
    expect(span).toMatchObject({
      status: { code: ERROR, message: 'unavailable' },
      attributes: { 'error.type': 'unavailable' },
    });
  }
  expect(client?.attributes).not.toHaveProperty('server.address');
  await kask.stop();
});

describe('a request without a trace', () => {
  it('starts one according to sample_ratio', async () => {
    const all = await embedded({ sample_ratio: 1 });
    const before = receiver.spans.length;
    for (let i = 0; i < 20; i++) await request(all.origin).get(all.path(MARK)).expect(404);
    expect(await all.stop()).toBe(0); // Sends the remaining spans.
    const spans = receiver.spans.slice(before);
    expect(spans).toHaveLength(20);
    expect(new Set(spans.map(({ traceId }) => traceId)).size).toBe(20);
    for (const { traceId, spanId, parentSpanId, flags } of spans) {
      expect([traceId, spanId]).toEqual([
        expect.stringMatching(/^[\da-f]{32}$/),
        expect.stringMatching(/^[\da-f]{16}$/),
      ]);
      expect([parentSpanId, flags]).toEqual([undefined, LOCAL_PARENT]);
    }
    const none = await embedded({ sample_ratio: 0 });
    for (let i = 0; i < 20; i++) await request(none.origin).get(none.path(MARK)).expect(404);
    await none.stop();
    expect(receiver.spans).toHaveLength(before + 20);
  });

  it('starts one if the header is invalid', async () => {
    const kask = await embedded({ sample_ratio: 1 });
    const before = receiver.spans.length;
    await request(kask.origin)
      .get(kask.path(MARK))
      .set('traceparent', `00-${'0'.repeat(32)}-${CALLER}-01`)
      .expect(404);
    await request(kask.origin).get('/sessions/v1/%').set('traceparent', MARK).expect(400);
    await request(kask.origin).propfind('/sessions/v1/a').expect(405);
    await request(kask.origin).get('/healthz').expect(200);
    await kask.stop();
    const [, fault, odd, ...others] = receiver.spans.slice(before);
    expect(fault).toMatchObject({ status: {}, attributes: { 'http.response.status_code': 400 } });
    expect(fault?.attributes).not.toHaveProperty('kask.session');
    expect(odd).toMatchObject({
      name: 'HTTP /sessions/v1/:key',
      attributes: { 'http.request.method': '_OTHER', 'http.request.method_original': 'PROPFIND' },
    });
    expect(others).toEqual([]);
  });
});

describe('a collector', () => {
  const burst = async (kask: KaskProcess, rounds: number): Promise<void> => {
    const read = () => fetch(kask.url(MARK)).then(({ status }) => status);
    for (let i = 0; i < rounds; i++)
      expect(new Set(await Promise.all(Array.from({ length: 50 }, read)))).toEqual(new Set([404]));
  };

  it('that does not respond delays neither requests nor the shutdown', async () => {
    const kask = await embedded({ sample_ratio: 1 }, { OTEL_EXPORTER_OTLP_TIMEOUT: '600000' });
    receiver.status = undefined;
    await burst(kask, 60);
    expect(await kask.stop()).toBe(0);
  });

  it('that rejects several exports is logged once, and receives later spans', async () => {
    const kask = await embedded({ sample_ratio: 1 }, { OTEL_BSP_MAX_EXPORT_BATCH_SIZE: '1' });
    const [requests, spans] = [receiver.requests.length, receiver.spans.length];
    receiver.status = 400;
    await burst(kask, 1);
    await eventually(() => expect(receiver.requests).toHaveLength(requests + 50), 20_000);
    receiver.status = 200;
    await burst(kask, 1);
    await eventually(() => expect(receiver.spans).toHaveLength(spans + 50), 20_000);
    await kask.stop();
    expect(kask.logs().filter(({ msg }) => msg === 'traces cannot be exported')).toMatchObject([
      { reason: 'status 400' },
    ]);
  });
});

it('no exported data contains session keys', () => {
  expect(receiver.bodies.length).toBeGreaterThan(0);
  expect(receiver.bodies.join('')).not.toContain(MARK);
});
