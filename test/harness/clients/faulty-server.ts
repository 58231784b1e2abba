import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttpsServer, type ServerOptions } from 'node:https';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';

export interface Faults {
  /** The connection, counted from 1, whose TLS handshake never ends. */
  hangingHandshake?: number;
  /** Closes the connection after the response to a read. */
  closesAfterRead?: boolean;
  /** What follows the first write instead of a response. `stop` also refuses new connections. */
  afterWrite?: 'close' | 'silence' | 'stop';
}

/** An HTTPS server that answers reads and writes like Kask, except for its faults. */
export class FaultyServer {
  /** The number of writes that have arrived whole. */
  writes = 0;
  private readonly sockets: Socket[] = [];
  private readonly direct: Server;
  private readonly proxy: Server;

  private constructor(tls: ServerOptions, faults: Faults) {
    const https = createHttpsServer(tls, (request, response) => {
      request.resume().once('end', () => {
        if (request.method === 'GET') {
          if (faults.closesAfterRead) response.setHeader('connection', 'close');
          response.writeHead(200, { 'Content-Type': 'application/octet-stream', 'Kask-TTL': '60' }).end();
        } else if (++this.writes > 1 || !faults.afterWrite) response.writeHead(201).end();
        else if (faults.afterWrite === 'close') response.destroy();
        else if (faults.afterWrite === 'stop') this.stop();
      });
    });
    const accept = (socket: Socket): void => {
      this.sockets.push(socket.on('error', () => undefined));
      if (this.sockets.length !== faults.hangingHandshake) https.emit('connection', socket);
    };
    this.direct = createServer(accept);
    this.proxy = createHttpServer().on('connect', (_, socket: Socket) => {
      socket.write('HTTP/1.1 200 OK\r\n\r\n', () => accept(socket));
    });
  }

  static async start(tls: ServerOptions, faults: Faults): Promise<FaultyServer> {
    const server = new FaultyServer(tls, faults);
    for (const each of [server.direct, server.proxy]) await once(each.listen(0, '127.0.0.1'), 'listening');
    return server;
  }

  get url(): string {
    return `https://127.0.0.1:${(this.direct.address() as AddressInfo).port}/`;
  }

  /** The URL of an HTTP proxy whose tunnels all end at this server. */
  get proxyUrl(): string {
    return `http://127.0.0.1:${(this.proxy.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.direct.close();
    this.proxy.close();
    for (const socket of this.sockets) socket.destroy();
  }
}
