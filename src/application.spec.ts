import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import request from 'supertest';
import { type Application, createApplication } from './application.js';
import { SettingsSource } from './config/settings-source.js';
import { Settings } from './config/settings.js';
import { createLogger } from './logging/logger.js';
import { BufferBudget } from './modules/sessions/buffer-budget.js';
import { PENDING, SessionStore } from './modules/storage/session-store.js';
import { StorageError } from './modules/storage/storage-error.js';

const MARK = 'MARKEDSESSIONKEY';

describe('a store that fails', () => {
  let app: Application;
  let directory: string;
  let failure: unknown;
  let output = '';

  beforeAll(async () => {
    directory = mkdtempSync(path.join(tmpdir(), 'kask-application-'));
    const settings = Object.assign(new Settings(), {
      storage: 'embedded',
      embedded: { path: directory },
      log_level: 'debug',
      listen_address: '127.0.0.1',
      listen_port: 0,
    });
    const destination = new Writable({
      write: (chunk: Buffer, _encoding, done) => {
        output += String(chunk);
        done();
      },
    });
    app = await createApplication(
      settings,
      new SettingsSource('none', {}),
      createLogger(settings, destination),
    );
    const store = app.nest.get(SessionStore);
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- anything may be thrown
    const fail = (): Promise<never> => Promise.reject(failure);
    Object.assign(store, { get: fail, set: fail, delete: fail });
    await app.nest.init();
    await app.nest.getHttpAdapter().getInstance().ready();
    await app.servers.listen();
  });
  beforeEach(() => (output = ''));
  afterAll(async () => {
    await app.servers.close();
    await app.nest.close();
    rmSync(directory, { recursive: true });
  });

  const ask = (method: 'get' | 'put' | 'delete') =>
    request(app.servers.main)[method](`/v1/${MARK}`).send('value');

  it.each([
    ['an unexpected error', new TypeError(`what is ${MARK}?`), /^TypeError\n {4}at .*application\.spec\.ts/],
    ['a string', MARK, /./],
    ['undefined', undefined, /./],
    ['an error with a status', Object.assign(new Error(MARK), { statusCode: 502 }), /^Error\n {4}at/],
  ])(
    'with %s: answers 500, and logs the location of the error, not its message',
    async (_, thrown, reason) => {
      failure = thrown;
      const { body, headers } = await ask('get').expect(500);
      expect(headers['content-type']).toBe('application/problem+json');
      expect(body).toEqual({
        type: 'https://www.mediawiki.org/wiki/Kask/errors/server_error',
        title: 'Internal server error',
        detail: 'The server encountered an error with your request',
        instance: '/v1/:key',
      });
      const line = { level: 'ERROR', msg: 'session request', method: 'GET', status: 500 };
      expect(JSON.parse(output)).toMatchObject({ ...line, reason: expect.stringMatching(reason) });
      expect(output).not.toContain(MARK);
    },
  );

  it.each([
    ['unavailable', 503, '1'],
    ['timeout', 504, undefined],
    ['too_large', 413, undefined],
  ] as const)('because of %s: answers %i', async (kind, status, retryAfter) => {
    failure = new StorageError(kind, 'the reason', { cause: new Error(MARK) });
    for (const method of ['get', 'put', 'delete'] as const) {
      output = '';
      const { body, headers } = await ask(method).expect(status);
      expect(headers['retry-after']).toBe(retryAfter);
      expect(body.type).toMatch(new RegExp(`/${kind}$`));
      expect(body.detail).toMatch(/: the reason$/);
      expect(output).not.toContain(MARK);
    }
  });

  it('answers 202 to a delete that is pending, and describes it like a problem', async () => {
    const store = app.nest.get(SessionStore);
    const remove = jest.spyOn(store, 'delete').mockResolvedValueOnce(PENDING);
    const { body, headers } = await ask('delete').expect(202);
    remove.mockRestore();
    expect(headers['content-type']).toBe('application/json');
    expect(body).toEqual({
      type: 'https://www.mediawiki.org/wiki/Kask/errors/delete_pending',
      title: 'Delete pending',
      detail:
        'The session is deleted in this datacenter. The service repeats the delete until all have acknowledged it',
      instance: '/v1/:key',
    });
  });

  it('logs why another route has failed', async () => {
    const fail = (): never => {
      throw new Error(MARK);
    };
    app.metrics.gauge('kask_broken', 'Cannot be read', fail);
    await request(app.servers.main).get(`/metrics?${MARK}`).set('x-request-id', 'r1').expect(500);
    const reason = expect.stringMatching(/^Error\n {4}at fail/) as string;
    expect(JSON.parse(output)).toMatchObject({ level: 'ERROR', request_id: 'r1', route: '/metrics', reason });
    expect(output).not.toContain(MARK);
  });

  it('reserves no memory for a client that has disconnected before the response', async () => {
    const reserve = jest.spyOn(app.nest.get(BufferBudget), 'reserve');
    const { port } = app.servers.main.address() as AddressInfo;
    const client = connect(port, '127.0.0.1');
    const get = jest.fn(async () => {
      client.destroy();
      while (app.connections.requestsInFlight > 0) await sleep(5);
      return { value: Buffer.from('value'), ttlSeconds: 0 };
    });
    Object.assign(app.nest.get(SessionStore), { get });
    client.write(`GET /v1/${MARK} HTTP/1.1\r\nHost: a\r\n\r\n`);
    while (get.mock.results.length === 0) await sleep(5);
    await get.mock.results[0]?.value;
    await sleep(5);
    expect(reserve).not.toHaveBeenCalled();
  });
});
