import { EventEmitter, once } from 'node:events';
import { readFileSync, rmSync } from 'node:fs';
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { pino } from 'pino';
import { Counter } from 'prom-client';
import { createCertificates } from '../../test/harness/certificates.js';
import { RawConnection } from '../../test/harness/raw-http.js';
import type { HttpConnection } from './connection.js';
import { ConnectionLimits } from './connection-limits.js';
import { HttpConnections } from './connections.js';
import { Problem } from './problem.js';
import { createServer } from './server.js';
import { clientErrorHandler } from './unparsable-requests.js';

const createConnections = () =>
  new HttpConnections(new Counter({ name: 'closed', help: 'Closed', labelNames: ['reason'], registers: [] }));

/** A connection without a server: requests are answered when the test says so. */
function fakeConnection() {
  const methods = { destroy: jest.fn(), end: jest.fn(), pause: jest.fn(), resume: jest.fn() };
  const socket = Object.assign(new EventEmitter(), {
    writable: true,
    writableEnded: false,
    bytesRead: 0,
    ...methods,
  });
  const connection = createConnections().of({ socket: socket as unknown as Socket });
  const send = ({ bytesRead = 1 } = {}) => {
    const start = jest.fn();
    socket.bytesRead += bytesRead;
    const response = Object.assign(new EventEmitter(), {
      closed: false,
      writableEnded: false,
      req: { complete: true },
    });
    connection.begin(response as unknown as ServerResponse);
    connection.awaitTurn(response as unknown as ServerResponse, start);
    return { response, start };
  };
  return { socket, connection, send };
}

const cleanUps: (() => unknown)[] = [];
afterEach(() => cleanUps.splice(0).forEach((cleanUp) => cleanUp()));

async function send(port: number, bytes: string): Promise<RawConnection> {
  const client = await RawConnection.open(`http://127.0.0.1:${port}`);
  cleanUps.push(() => client.destroy());
  client.send(bytes);
  return client;
}

const closedFor = async ({ closed }: HttpConnections, reason: string): Promise<number> =>
  (await closed.get()).values.find(({ labels }) => labels.reason === reason)?.value ?? 0;

/** A server that lets the listener answer each request in its turn. */
async function listen(
  start: (connection: HttpConnection, ...request: Parameters<RequestListener>) => void,
  limits?: ConnectionLimits,
) {
  const connections = createConnections();
  const server = createServer().listen(0, '127.0.0.1');
  cleanUps.push(() => server.close().closeAllConnections());
  connections.track(server, { limits, isManagement: false });
  server.on('clientError', clientErrorHandler(connections, pino({ enabled: false })));
  server.on('request', (request, response) => {
    const connection = connections.of(request);
    connection.begin(response);
    connection.awaitTurn(response, () => start(connection, request, response));
  });
  await once(server, 'listening');
  return { connections, server, port: (server.address() as AddressInfo).port };
}

describe('pipelined requests', () => {
  it('are not started after the connection is closed for writing', () => {
    const { socket, send } = fakeConnection();
    const { response } = send();
    response.closed = true;
    socket.writable = false;
    expect(send().start).not.toHaveBeenCalled();
  });

  it('let other clients have a turn of the event loop between them', async () => {
    const { send } = fakeConnection();
    const [first, second] = [send(), send()];
    first.response.emit('close');
    expect(second.start).not.toHaveBeenCalled();
    await nextTurn();
    expect(second.start).toHaveBeenCalledTimes(1);
  });

  it('do so too if the previous request of the same read is already answered', async () => {
    const { socket, send } = fakeConnection();
    Object.assign(send().response, { closed: true, writableEnded: true }).emit('close');
    const { start } = send({ bytesRead: 0 });
    expect(start).not.toHaveBeenCalled();
    expect(socket.pause).toHaveBeenCalled();
    await nextTurn();
    expect(start).toHaveBeenCalledTimes(1);
  });

  const padding = 'x'.repeat(2_000);
  it.each([
    ['without bodies', `X-Padding: ${padding}\r\n\r\n`],
    ['with bodies', `Content-Length: ${padding.length}\r\n\r\n${padding}`],
  ])('%s are not read while the first one waits, and are answered in order', async (_, rest) => {
    let mostInFlight = 0;
    let answerFirst = (): void => undefined;
    const { server, port } = await listen((connection, request, response) => {
      mostInFlight = Math.max(mostInFlight, connection.requestsInFlight);
      const answer = (): void => void response.end(`<${request.url}>`);
      request.resume();
      if (request.url === '/0') answerFirst = answer;
      else answer();
    });
    const targets = Array.from({ length: 400 }, (_, i) => `/${i}`);
    const client = connect(port, '127.0.0.1');
    let received = '';
    client.on('data', (bytes) => (received += String(bytes)));
    client.on('error', () => undefined);
    const closed = new Promise((resolve) => client.on('close', resolve));
    client.write(targets.map((target) => `PUT ${target} HTTP/1.1\r\nHost: a\r\n${rest}`).join(''));
    client.write('GET /last HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    // Gives the server time to read all of them.
    for (let i = 0; i < 20; i++) await fetch(`http://127.0.0.1:${port}/other`);
    answerFirst();
    await closed;
    server.close();
    server.closeAllConnections();
    expect(received.match(/(?<=<).*?(?=>)/g)).toEqual([...targets, '/last']);
    expect(mostInFlight).toBeLessThan(100);
  });

  it('are served up to 100; the next one gets 503, and the rest is not parsed', async () => {
    const { server, port } = await listen((_, __, response) => void response.end());
    const parsed = jest.fn();
    server.on('request', parsed);
    const client = await send(port, 'DELETE / HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(1_000));
    await client.untilEnded();
    expect(client.rest.match(/(?<=HTTP\/1\.1 )\d+/g)?.join()).toBe(`${'200,'.repeat(100)}503`);
    expect(parsed).toHaveBeenCalledTimes(100);
  });
});

describe('the memory for requests', () => {
  const request = (fields = '') => `GET / HTTP/1.1\r\nHost: a\r\n${fields}\r\n`;
  const LARGE = request(`X: ${'x'.repeat(16_000)}\r\n`);
  const CHUNKED = `${request('Transfer-Encoding: chunked\r\n')}0\r\n\r\n`;

  /** A server whose handlers wait, as for a slow storage. */
  async function listenSlowly(limits?: ConnectionLimits) {
    const responses: ServerResponse[] = [];
    const listening = await listen((_, request, response) => {
      responses.push(response);
      request.on('error', () => request.complete || response.end());
    }, limits);
    const { server, port, connections } = listening;
    let refused = 0;
    server.on('clientError', () => refused++);
    /** Resolves when the server has started a request of the client, or has refused one. */
    const open = async (bytes: string) => {
      const before = responses.length + refused;
      const client = await send(port, bytes);
      while (responses.length + refused === before && !client.closed && !client.ended) await nextTurn();
      return client;
    };
    const untilClosed = async () => {
      while (connections.count > 0) await nextTurn();
    };
    return { ...listening, responses, open, untilClosed };
  }

  it.each([
    ['pipelined requests', request().repeat(99), 12],
    ['pipelined bodies', request() + CHUNKED, 4],
    ['large heads', LARGE, 220],
  ])('is limited for all connections together, except for ordinary requests: %s', async (_, bytes, count) => {
    const { open, responses, connections } = await listenSlowly();
    for (let i = 0; i < count; i++) await open(bytes);
    expect(await closedFor(connections, 'memory')).toBeGreaterThan(0);
    const ordinary = await open(request(`X: ${'x'.repeat(2_000)}\r\n`));
    responses.at(-1)?.end();
    expect((await ordinary.answer()).status).toBe(200);
  });

  it('is taken from slow clients, so that other clients may have large heads', async () => {
    const { open, responses } = await listenSlowly();
    const unfinished = LARGE.replace('X:', 'Content-Length: 1\r\nX:');
    const first = await open(unfinished);
    for (let i = 0; i < 300; i++) await open(unfinished);
    await first.untilEnded();
    expect(responses).toHaveLength(301);
  });

  it('is taken from clients that do not read large responses', async () => {
    const { port, connections } = await listen((connection, _, response) => {
      connection.reserveResponse(1_000_000);
      response.end(Buffer.alloc(16_000_000));
    });
    for (let i = 0; i < 3; i++) (await send(port, request())).pause();
    while ((await closedFor(connections, 'memory')) < 2) await nextTurn();
  });

  it('is released after each response', async () => {
    const { port } = await listen((_, __, response) => void response.end());
    for (let i = 0; i < 220; i++) expect((await (await send(port, LARGE)).answer()).status).toBe(200);
  });

  it('stays reserved after the client has disconnected, until the handler ends', async () => {
    const { open, responses, untilClosed } = await listenSlowly();
    for (let i = 0; i < 220; i++) (await open(LARGE)).reset();
    await untilClosed();
    expect(responses.length).toBeLessThan(220);
    for (const response of responses.splice(0)) response.end();
    await open(LARGE);
    expect(responses).toHaveLength(1);
  });

  it('is limited by counting a closed connection until its handler ends', async () => {
    const { open, responses, untilClosed } = await listenSlowly(new ConnectionLimits(1));
    (await open(request())).reset();
    await untilClosed();
    await open(request());
    expect(responses).toHaveLength(1);
    responses[0]?.end();
    await open(request());
    expect(responses).toHaveLength(2);
  });
});

describe('the response to unparsable bytes', () => {
  it('is sent once, after all other responses', async () => {
    const { socket, connection, send } = fakeConnection();
    const [first, second] = [send(), send()];
    expect(connection.sendFinalResponse('400')).toBe(true);
    expect(connection.sendFinalResponse('400')).toBe(false);
    first.response.emit('close');
    await nextTurn();
    expect(second.start).toHaveBeenCalledTimes(1);
    expect(socket.end).not.toHaveBeenCalled();
    second.response.emit('close');
    expect(socket.end.mock.calls).toEqual([['400']]);
  });
});

describe('the end of a TLS handshake', () => {
  const host = '127.0.0.1';
  const files = createCertificates({ addresses: [host] });
  const ca = readFileSync(files.ca);
  let server: Server;
  let connections: HttpConnections;

  beforeEach(async () => {
    const [cert, key] = [readFileSync(files.serverCertificate), readFileSync(files.serverKey)];
    server = createServer({ cert, key, ca, requestCert: true });
    connections = createConnections();
    connections.track(server, { isManagement: false });
    await once(server.listen(0, host), 'listening');
  });
  afterEach(() => {
    jest.restoreAllMocks();
    server.close();
    server.closeAllConnections();
  });
  afterAll(() => rmSync(files.directory, { recursive: true }));

  async function openTcp() {
    const client = connect((server.address() as AddressInfo).port, host);
    const [socket] = (await once(server, 'connection')) as [Socket];
    return { client, connection: connections.of({ socket }) };
  }

  function startTls(socket: Duplex) {
    const [cert, key] = [readFileSync(files.clientCertificate), readFileSync(files.clientKey)];
    return connectTls({ socket, host, ca, cert, key }).on('error', () => undefined);
  }

  it('gives the TLS socket the connection of its TCP socket, in any order of handshakes', async () => {
    const [first, second, third] = [await openTcp(), await openTcp(), await openTcp()];
    for (const { client, connection } of [second, first, third]) {
      startTls(client);
      const [socket] = (await once(server, 'secureConnection')) as [Socket];
      expect(connections.of({ socket })).toBe(connection);
      expect(connection.socket).toBe(socket);
    }
    expect(connections.count).toBe(3);
  });

  it('rejects an expired certificate, even if the client has already reset the connection', async () => {
    // OpenSSL has its own clock, so it accepts the certificate, as in a resumed session.
    jest.spyOn(Date, 'now').mockReturnValue(Date.parse('2200-01-01'));
    const { client } = await openTcp();
    let writes = 0;
    const transport = new Duplex({
      read: () => undefined,
      write: (bytes: Buffer, _, done) => {
        client.write(bytes);
        // The second write of a client ends a handshake of TLS 1.3.
        if (++writes === 2) client.resetAndDestroy();
        done();
      },
    });
    client.on('data', (bytes) => transport.push(bytes));
    startTls(transport);
    const isDestroyed = await new Promise((resolve) =>
      server.on('secureConnection', (socket: Socket) => resolve(socket.destroyed)),
    );
    expect(isDestroyed).toBe(true);
  });
});

it('forgets a closed connection', () => {
  const server = new EventEmitter();
  const connections = createConnections();
  connections.track(server as Server, { limits: new ConnectionLimits(100, 50), isManagement: false });
  const socket = Object.assign(new EventEmitter(), { remoteAddress: '10.0.0.1' });
  server.emit('connection', socket);
  expect(connections.count).toBe(1);
  socket.emit('close');
  expect(connections.count).toBe(0);
});

describe('a fault in a body', () => {
  const problem = new Problem('request_timeout');

  it.each(['before', 'after'])('reaches a reader that starts %s it', (order) => {
    const { connection, send } = fakeConnection();
    const abort = jest.fn();
    send().response.req.complete = false;
    if (order === 'before') connection.onBodyFault(abort);
    expect(connection.failBody(problem)).toBe(true);
    if (order === 'after') connection.onBodyFault(abort);
    expect(abort.mock.calls).toEqual([[problem]]);
  });

  it('does not reach the reader of the request before', () => {
    const { connection, send } = fakeConnection();
    const abort = jest.fn();
    send();
    connection.onBodyFault(abort);
    send().response.req.complete = false;
    expect(connection.failBody(problem)).toBe(false);
    expect(abort).not.toHaveBeenCalled();
  });
});

describe('a connection', () => {
  it('is busy from the end of a request to the end of its response', () => {
    const { connection, send } = fakeConnection();
    expect(connection.isBusy).toBe(false);
    const { response } = send();
    response.req.complete = false;
    expect(connection.isBusy).toBe(false);
    response.req.complete = true;
    expect(connection.isBusy).toBe(true);
    response.writableEnded = true;
    expect(connection.isBusy).toBe(false);
  });

  it('is closed if its client does not read the last response for 30 s', () => {
    const { socket, connection } = fakeConnection();
    connection.sendFinalResponse('400');
    socket.writableEnded = true;
    connection.closeIfSlowReader(0);
    connection.closeIfSlowReader(30_000);
    expect(socket.destroy).toHaveBeenCalledTimes(1);
  });

  it('allows 30 s for each response', () => {
    const { socket, connection, send } = fakeConnection();
    const [first, second] = [send(), send()];
    first.response.writableEnded = true;
    connection.closeIfSlowReader(0);
    connection.closeIfSlowReader(29_999);
    first.response.closed = true;
    first.response.emit('close');
    connection.closeIfSlowReader(30_000);
    second.response.writableEnded = true;
    connection.closeIfSlowReader(40_000);
    connection.closeIfSlowReader(69_999);
    expect(socket.destroy).not.toHaveBeenCalled();
    connection.closeIfSlowReader(70_000);
    expect(socket.destroy).toHaveBeenCalledTimes(1);
  });

  it('waits once for the rest of a discarded body, however often idle connections are closed', async () => {
    const { connections, server, port } = await listen((connection, request, response) => {
      connection.discardBody(request, response);
      response.end();
    });
    const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).resume();
    client.write('PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n');
    const [request] = (await once(server, 'request')) as [IncomingMessage];
    await once(client, 'end');
    const listeners = request.listenerCount('close');
    for (let i = 0; i < 20; i++) connections.closeIdle();
    expect(request.listenerCount('close')).toBe(listeners);
    expect(request.destroyed).toBe(false);
    client.end(Buffer.alloc(100_000));
    await once(client, 'close');
    server.close();
  });
});
