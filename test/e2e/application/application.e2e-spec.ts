import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Application } from '../../harness/service/application.js';
import { ConnectionsService } from '../../../src/http/server/connections/connections.service.js';
import { RequestMemory } from '../../../src/http/server/memory/request-memory.js';
import { LoadSheddingService } from '../../../src/modules/storage/load-shedding/load-shedding.service.js';
import { SessionStore } from '../../../src/modules/storage/session.store.js';
import { StorageError } from '../../../src/modules/storage/storage-error.js';

const MARK = 'MARKEDSESSIONKEY';

const store = {
  get: jest.fn(),
  set: jest.fn(),
  renew: jest.fn(),
  delete: jest.fn(),
  probe: () => Promise.resolve(),
};
let kask: Application;

async function start(settings: object = {}): Promise<void> {
  kask = await Application.start(
    { base_uri: '/v1/', log_level: 'debug', ...settings },
    { override: (builder) => builder.overrideProvider(SessionStore).useValue(store) },
  );
  kask.stdout = '';
}

const port = () => Number(new URL(kask.origin).port);
const ask = (method: 'get' | 'head' | 'post' | 'put' | 'patch' | 'delete') =>
  kask.http[method](`/v1/${MARK}`).send(/^(post|put)$/.test(method) ? 'value' : undefined);

beforeEach(() => {
  const session = { value: Buffer.from('value'), ttlSeconds: 60 };
  store.get.mockReset().mockResolvedValue(session);
  store.set.mockReset().mockResolvedValue(undefined);
  store.renew.mockReset().mockResolvedValue(session);
  store.delete.mockReset().mockResolvedValue('ok');
});

it('a background task does not log the id of the request that has started it', async () => {
  Object.assign(process.env, { OTEL_EXPORTER_OTLP_TIMEOUT: '100', OTEL_BSP_SCHEDULE_DELAY: '10' });
  await start({ tracing: { endpoint: 'http://127.0.0.1:1', sample_ratio: 1 } });
  await ask('get').set('x-request-id', 'r1').expect(200);
  expect(await kask.waitForLog(({ msg }) => msg === 'traces cannot be exported')).not.toHaveProperty(
    'request_id',
  );
});

describe('a store that fails', () => {
  beforeEach(() => start());

  function failWith(failure: unknown): void {
    for (const operation of [store.get, store.set, store.delete]) operation.mockRejectedValue(failure);
  }

  it.each([
    [
      'an unexpected error',
      new TypeError(`what is ${MARK}?`),
      /^TypeError\n {4}at .*application\.e2e-spec\.ts/,
    ],
    ['a string', MARK, /./],
    ['undefined', undefined, /./],
    ['an error with a status', Object.assign(new Error(MARK), { statusCode: 502 }), /^Error\n {4}at/],
  ])(
    'with %s: answers 500, and logs the location of the error, not its message',
    async (_, thrown, reason) => {
      failWith(thrown);
      const { body, headers } = await ask('get').expect(500);
      expect(headers['content-type']).toBe('application/problem+json');
      expect(body).toEqual({
        type: 'https://www.mediawiki.org/wiki/Kask/errors/server_error',
        title: 'Internal server error',
        detail: 'The server encountered an error with your request',
        instance: '/v1/:key',
      });
      const line = { level: 'ERROR', msg: 'session request', method: 'GET', status: 500 };
      expect(JSON.parse(kask.stdout)).toMatchObject({ ...line, reason: expect.stringMatching(reason) });
      expect(kask.stdout).not.toContain(MARK);
    },
  );

  it.each([
    ['unavailable', 503, '1'],
    ['timeout', 504, undefined],
    ['too_large', 413, undefined],
  ] as const)('because of %s: answers %i', async (kind, status, retryAfter) => {
    failWith(new StorageError(kind, 'the reason', { cause: new Error(MARK) }));
    for (const method of ['get', 'put', 'delete'] as const) {
      kask.stdout = '';
      const { body, headers } = await ask(method).expect(status);
      expect(headers['retry-after']).toBe(retryAfter);
      expect(body.type).toMatch(new RegExp(`/${kind}$`));
      expect(body.detail).toMatch(/: the reason$/);
      expect(kask.stdout).not.toContain(MARK);
    }
  });

  it('answers 202 to a delete that is pending, and describes it like a problem', async () => {
    store.delete.mockResolvedValue('pending');
    const { body, headers } = await ask('delete').expect(202);
    expect(headers['content-type']).toBe('application/json');
    expect(body).toEqual({
      type: 'https://www.mediawiki.org/wiki/Kask/errors/delete_pending',
      title: 'Delete pending',
      detail:
        'The session is deleted in one datacenter. The service repeats the delete until all have acknowledged it',
      instance: '/v1/:key',
    });
  });
});

describe('the memory of clients', () => {
  function send(bytes: string) {
    const client = connect(port(), '127.0.0.1');
    client.on('error', () => undefined).write(bytes);
    return client;
  }

  /** Resolves when the operation is called, with a function that ends it. */
  const hang = (operation: jest.Mock, result?: object) =>
    new Promise<() => void>((called) =>
      operation.mockImplementationOnce(() => new Promise((resolve) => called(() => resolve(result)))),
    );

  it('does not include a body that no route reads', async () => {
    await start();
    const reading = hang(store.get);
    const arrived = once(kask.app.getHttpServer(), 'request');
    send(`GET /v1/key HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n`);
    const [[incoming], finish] = await Promise.all([arrived as Promise<[IncomingMessage]>, reading]);
    await nextTurn();
    expect(incoming.readableLength).toBe(0);
    finish();
  });

  it('includes a large head while its request waits for the storage', async () => {
    await start();
    const run = jest.spyOn(kask.app.get(LoadSheddingService), 'run');
    await ask('get').expect(200);
    await ask('get').set('large', 'x'.repeat(10_000)).expect(200);
    const [usual, large] = run.mock.calls.map(([{ caller }]) => caller?.budgetedBytes);
    expect(usual).toBe(0);
    expect(large).toBeGreaterThan(10_000);
  });

  it('includes responses other than values', async () => {
    await start();
    const reserve = jest.spyOn(RequestMemory.prototype, 'reserveText');
    for (const target of ['/openapi', '/metrics']) {
      const { headers } = await kask.http.get(target).expect(200);
      expect(reserve.mock.lastCall?.[0]).toBeCloseTo(Number(headers['content-length']), -2);
    }
    reserve.mockRestore();
  });

  it('includes a value in the storage after its client has disconnected, until the write ends', async () => {
    await start({ max_value_bytes: 2_097_152 });
    const value = 'x'.repeat(2_097_152);
    const finishes = [];
    for (let i = 0; i < 4; i++) {
      const writing = hang(store.set, undefined);
      const client = send(`PUT /v1/key HTTP/1.1\r\nHost: a\r\nContent-Length: 2097152\r\n\r\n${value}`);
      finishes.push(await writing);
      client.resetAndDestroy();
    }
    while (kask.app.get(ConnectionsService).count > 0) await nextTurn();
    await kask.http.put('/v1/key').send(value).expect(503);
    for (const finish of finishes) finish();
    await nextTurn();
    await kask.http.put('/v1/key').send(value).expect(201);
  });
});
