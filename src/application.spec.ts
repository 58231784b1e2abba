import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { get as httpGet, type IncomingMessage, type Server } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  type CallHandler,
  Controller,
  type ExecutionContext,
  Get,
  type INestApplication,
  type ModuleMetadata,
  Param,
} from '@nestjs/common';
import { APP_GUARD, APP_INTERCEPTOR, ModuleRef } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { register } from 'prom-client';
import request from 'supertest';
import { AppModule } from './app.module.js';
import { SettingsSource } from './config/settings-source.js';
import { Settings } from './config/settings.js';
import { HttpConnection } from './http/connection.js';
import { HttpConnections } from './http/connections.js';
import { createFastifyAdapter } from './http/fastify-adapter.js';
import { SESSIONS_PATH } from './http/request-target.js';
import { HttpServers } from './http/servers.js';
import { createLogger } from './logging/logger.js';
import { Requires } from './modules/access/access.decorators.js';
import { Session } from './modules/sessions/session.decorator.js';
import { type SessionAddress, SessionsService } from './modules/sessions/sessions.service.js';
import { SessionStore } from './modules/storage/session-store.js';
import { StorageError } from './modules/storage/storage-error.js';

const MARK = 'MARKEDSESSIONKEY';

const store = {
  get: jest.fn(),
  set: jest.fn(),
  renew: jest.fn(),
  delete: jest.fn(),
  probe: () => Promise.resolve(),
};
let app: INestApplication<Server>;
let directory: string;
let output = '';
const logger = createLogger(
  { log_level: 'debug', service_name: 'kask' },
  { write: (line) => (output += line) },
);

/** Starts the application on `store`, with what a maintainer has added. */
async function start(added: ModuleMetadata = {}, written: object = {}): Promise<void> {
  const embedded = { path: directory };
  const defaults = { storage: 'embedded', embedded, listen_address: '127.0.0.1', listen_port: 0 };
  const settings = Object.assign(new Settings(), defaults, written);
  const imports = [AppModule.register({ settings, source: new SettingsSource('none', {}), log: { logger } })];
  const module = await Test.createTestingModule({ ...added, imports })
    .overrideProvider(SessionStore)
    .useValue(store)
    .compile();
  app = await module
    .createNestApplication<typeof app>(createFastifyAdapter(settings), { bodyParser: false })
    .init();
  await app.get(HttpServers).listen();
  output = '';
}

const http = () => request(app.getHttpServer());
const ask = (method: 'get' | 'head' | 'post' | 'put' | 'patch' | 'delete') =>
  http()
    [method](`/v1/${MARK}`)
    .send(/^(post|put)$/.test(method) ? 'value' : undefined);

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'kask-application-'));
  const session = { value: Buffer.from('value'), ttlSeconds: 60 };
  store.get.mockReset().mockResolvedValue(session);
  store.set.mockReset().mockResolvedValue(undefined);
  store.renew.mockReset().mockResolvedValue(session);
  store.delete.mockReset().mockResolvedValue('ok');
});
afterEach(async () => {
  await app.get(HttpServers).drain(0);
  await app.close();
  register.clear();
  rmSync(directory, { recursive: true });
});

describe('an ordinary change to the application', () => {
  const METHODS = ['get', 'head', 'post', 'put', 'patch', 'delete'] as const;

  @Controller(SESSIONS_PATH)
  class MoreRoutes {
    constructor(private readonly modules: ModuleRef) {}

    @Get(':key/ttl')
    @Requires('read')
    async ttl(@Session() session: SessionAddress): Promise<number> {
      return (await this.modules.get(SessionsService, { strict: false }).read(session)).ttlSeconds;
    }

    @Get(':key/without-permission')
    echo(@Param('key') key: string): string {
      return key;
    }
  }

  it('a global guard refuses requests for sessions, before the storage is used', async () => {
    await start({ providers: [{ provide: APP_GUARD, useValue: { canActivate: () => false } }] });
    for (const method of METHODS) await ask(method).expect(403);
    for (const operation of [store.get, store.set, store.renew, store.delete])
      expect(operation).not.toHaveBeenCalled();
  });

  it('a guard that waits loses no logout of a client that has disconnected', async () => {
    const canActivate = async (context: ExecutionContext): Promise<boolean> => {
      const { raw } = context.switchToHttp().getRequest<FastifyRequest>();
      client.destroy();
      await new Promise((resolve) => raw.socket.once('close', resolve));
      return true;
    };
    await start({ providers: [{ provide: APP_GUARD, useValue: { canActivate } }] });
    const deleted = new Promise((resolve) => store.delete.mockImplementation((row) => (resolve(row), 'ok')));
    const client = connect((app.getHttpServer().address() as AddressInfo).port, '127.0.0.1');
    client.write('DELETE /v1/key HTTP/1.1\r\nHost: a\r\n\r\n');
    expect(await deleted).toMatchObject({ key: 'key' });
  });

  it('a global interceptor runs for sessions', async () => {
    const intercept = (context: ExecutionContext, next: CallHandler) => {
      context.switchToHttp().getResponse<FastifyReply>().header('intercepted', 'yes');
      return next.handle();
    };
    await start({ providers: [{ provide: APP_INTERCEPTOR, useValue: { intercept } }] });
    for (const method of METHODS) await ask(method).expect('intercepted', 'yes');
  });

  it('a new route is served beside the others, with the decoded key', async () => {
    await start({ controllers: [MoreRoutes] });
    await http().get('/v1/a%2Fb/ttl').expect(200, '60');
    await http().get('/v1/a%2Fb').expect(200, Buffer.from('value'));
    await http().get('/v1/a%2F%253A/without-permission').expect(200, 'a/%3A');
  });

  it('a new route is refused until it names a permission', async () => {
    const authorization = { clients: { 'spiffe://a/b': { may: ['read', 'write', 'delete', 'metrics'] } } };
    await start({ controllers: [MoreRoutes] }, { authentication: 'required', authorization });
    const get = (route: string) =>
      http().get(`/v1/key/${route}`).set('x-forwarded-client-cert', 'URI=spiffe://a/b');
    await get('ttl').expect(200);
    await get('without-permission').expect(403);
  });
});

it.each(['/sessions/key', '/%73essions/key', 'http://host/sessions/key'])(
  "does not serve a session at the router's own path %s",
  async (target) => {
    await start();
    const { port } = app.getHttpServer().address() as AddressInfo;
    const [response] = (await once(httpGet({ host: '127.0.0.1', port, path: target }), 'response')) as [
      IncomingMessage,
    ];
    expect(response.resume().statusCode).toBe(404);
    expect(store.get).not.toHaveBeenCalled();
  },
);

it('logs why another route has failed', async () => {
  const fail = (): never => {
    throw new Error(MARK);
  };
  await start({
    providers: [makeGaugeProvider({ name: 'kask_broken', help: 'Cannot be read', collect: fail })],
  });
  await http().get(`/metrics?${MARK}`).set('x-request-id', 'r1').expect(500);
  const reason = expect.stringMatching(/^Error\n {4}at .*fail/) as string;
  expect(JSON.parse(output)).toMatchObject({ level: 'ERROR', request_id: 'r1', route: '/metrics', reason });
  expect(output).not.toContain(MARK);
});

describe('a store that fails', () => {
  beforeEach(() => start());

  function failWith(failure: unknown): void {
    for (const operation of [store.get, store.set, store.delete]) operation.mockRejectedValue(failure);
  }

  it.each([
    ['an unexpected error', new TypeError(`what is ${MARK}?`), /^TypeError\n {4}at .*application\.spec\.ts/],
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
      expect(JSON.parse(output)).toMatchObject({ ...line, reason: expect.stringMatching(reason) });
      expect(output).not.toContain(MARK);
    },
  );

  it.each([
    ['unavailable', 503, '1'],
    ['timeout', 504, undefined],
    ['too_large', 413, undefined],
  ] as const)('because of %s: answers %i', async (kind, status, retryAfter) => {
    failWith(new StorageError(kind, 'the reason', { cause: new Error(MARK) }));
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
    store.delete.mockResolvedValue('pending');
    const { body, headers } = await ask('delete').expect(202);
    expect(headers['content-type']).toBe('application/json');
    expect(body).toEqual({
      type: 'https://www.mediawiki.org/wiki/Kask/errors/delete_pending',
      title: 'Delete pending',
      detail:
        'The session is deleted in this datacenter. The service repeats the delete until all have acknowledged it',
      instance: '/v1/:key',
    });
  });
});

describe('the memory of clients', () => {
  function send(bytes: string) {
    const client = connect((app.getHttpServer().address() as AddressInfo).port, '127.0.0.1');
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
    const arrived = once(app.getHttpServer(), 'request');
    send(`GET /v1/key HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n`);
    const [[incoming], finish] = await Promise.all([arrived as Promise<[IncomingMessage]>, reading]);
    await nextTurn();
    expect(incoming.readableLength).toBe(0);
    finish();
  });

  it('includes responses other than values', async () => {
    await start();
    const reserve = jest.spyOn(HttpConnection.prototype, 'reserveResponse');
    for (const target of ['/openapi', '/metrics']) {
      const { headers } = await http().get(target).expect(200);
      expect(reserve.mock.lastCall?.[0]).toBeCloseTo(Number(headers['content-length']), -2);
    }
    reserve.mockRestore();
  });

  it('includes a value in the storage after its client has disconnected, until the write ends', async () => {
    await start({}, { max_value_bytes: 2_097_152 });
    const value = 'x'.repeat(2_097_152);
    const finishes = [];
    for (let i = 0; i < 4; i++) {
      const writing = hang(store.set, undefined);
      const client = send(`PUT /v1/key HTTP/1.1\r\nHost: a\r\nContent-Length: 2097152\r\n\r\n${value}`);
      finishes.push(await writing);
      client.resetAndDestroy();
    }
    while (app.get(HttpConnections).count > 0) await nextTurn();
    await http().put('/v1/key').send(value).expect(503);
    for (const finish of finishes) finish();
    await nextTurn();
    await http().put('/v1/key').send(value).expect(201);
  });
});
