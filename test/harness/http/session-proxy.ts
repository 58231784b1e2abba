import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { basename } from 'node:path';
import { unescape } from 'node:querystring';

/** A session request as the proxy saw it. */
export interface ProxiedRequest {
  method: string;
  /** Bytes of the value that the client sent. */
  sent: number;
  status: number;
}

/** A proxy in front of the service that records requests, and can answer in its place. */
export class SessionProxy {
  readonly requests: ProxiedRequest[] = [];
  /** The head of each request, also of one that hangs, with its URL decoded. */
  readonly heads: { method: string; url: string; headers: IncomingMessage['headers'] }[] = [];
  /** While this is set, each request is answered with this status. */
  failure: number | undefined;
  /** Reads of such a key are answered with 504. */
  failingReads: RegExp | undefined;
  /** Requests that store or renew a session with such a key are answered with 504. */
  failingWrites: RegExp | undefined;
  /** This many of the next deletes are answered with 504. */
  failingDeletes = 0;
  /** A request gets no response, and is not recorded, if this function returns true. */
  hangs: ((method: string) => boolean) | undefined;
  private readonly server = createServer((incoming, response) => void this.handle(incoming, response));

  private constructor(private readonly service: string) {}

  static async start(service: string): Promise<SessionProxy> {
    const proxy = new SessionProxy(service);
    await once(proxy.server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get origin(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    this.server.closeAllConnections();
    await once(this.server.close(), 'close');
  }

  private async handle(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '', headers } = incoming;
    const body = Buffer.concat(await incoming.toArray());
    this.heads.push({ method, url: unescape(url), headers });
    if (this.hangs?.(method)) return;
    const record = (status: number) => this.requests.push({ method, sent: body.length, status });
    const isFailingDelete = method === 'DELETE' && this.failingDeletes > 0;
    if (isFailingDelete) this.failingDeletes -= 1;
    const failingKeys = method === 'GET' ? this.failingReads : this.failingWrites;
    const isFailingKey = method !== 'DELETE' && failingKeys?.test(unescape(basename(url)));
    const failure = isFailingDelete || isFailingKey ? 504 : this.failure;
    if (failure) {
      record(failure);
      response.writeHead(failure).end();
      return;
    }
    const forwarded = request(`${this.service}${url}`, { method, headers }, (answer) => {
      record(answer.statusCode ?? 0);
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(response);
    });
    forwarded.on('error', () => response.destroy()).end(body);
  }
}
