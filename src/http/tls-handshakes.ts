import type { Server, Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { HANDSHAKE_TIMEOUT_MS } from './server.js';

/** One core completes about 700 a second, so this suffices for round trips of up to 90 ms. */
const MAX_CONCURRENT = 64;
/** How long a handshake may take, in milliseconds, before it is ended for a client that waits. */
const GRACE_MS = 1_000;
/** A ClientHello has about 2 KiB. */
const MAX_WAITING_BYTES = 16 * 1024;

/**
 * Limits the concurrent handshakes of a TLS server. A client without a certificate can make OpenSSL keep 2 MiB for one, and
 * Node.js has no limit on their messages. Further clients wait, so that a burst of them is not refused.
 */
export class TlsHandshakes {
  /** The sockets that have sent something, with a function that begins their handshake. */
  private readonly waiting = new Map<Socket, () => void>();
  /** The oldest first. By their endpoints, because Node.js does not say which TCP socket a TLS socket uses. */
  private readonly running = new Map<string, { tcp: Socket; since: number }>();
  private timer: NodeJS.Timeout | undefined;

  /**
   * @param server must have no listener for `connection` but its own
   * @param onSecure is called with the TLS socket of a completed handshake, and the TCP socket under it
   */
  constructor(
    private readonly server: Server,
    private readonly onSecure: (socket: TLSSocket, tcp: Socket) => void,
  ) {
    const [beginTls] = server.listeners('connection') as [(tcp: Socket) => void];
    server.off('connection', beginTls);
    server.on('connection', (tcp) => this.accept(tcp, () => beginTls.call(server, tcp)));
    server.prependListener('secureConnection', (socket: TLSSocket) => this.complete(socket));
  }

  private accept(tcp: Socket, beginTls: () => void): void {
    const endpoints = endpointsOf(tcp);
    let received = Buffer.alloc(0);
    const begin = (): void => {
      tcp.off('data', receive).setTimeout(0).pause().unshift(received);
      this.running.set(endpoints, { tcp, since: performance.now() });
      beginTls();
    };
    const receive = (bytes: Buffer): void => {
      received = Buffer.concat([received, bytes]);
      if (received.length > MAX_WAITING_BYTES) return this.fail(tcp, 'ERR_SSL_EXCESSIVE_MESSAGE_SIZE');
      this.waiting.set(tcp, begin);
      this.beginWaiting();
    };
    tcp.on('data', receive).on('error', () => undefined);
    tcp.setTimeout(HANDSHAKE_TIMEOUT_MS, () => this.fail(tcp, 'ERR_TLS_HANDSHAKE_TIMEOUT'));
    tcp.once('close', () => {
      this.waiting.delete(tcp);
      // After a reset, a new connection can have the same endpoints already.
      if (this.running.get(endpoints)?.tcp === tcp) this.end(endpoints);
    });
  }

  private complete(socket: TLSSocket): void {
    const endpoints = endpointsOf(socket);
    const handshake = socket.remoteAddress && this.running.get(endpoints);
    // Without an address, the client has reset the connection.
    if (!handshake) return void socket.destroy();
    this.onSecure(socket, handshake.tcp);
    this.end(endpoints);
  }

  private end(endpoints: string): void {
    this.running.delete(endpoints);
    this.beginWaiting();
  }

  /** The newest client comes first, so that a crowd of stalled handshakes delays it by GRACE_MS at most. */
  private beginWaiting(): void {
    while (this.waiting.size > 0 && this.running.size < MAX_CONCURRENT) {
      const [tcp, begin] = [...this.waiting].pop()!;
      this.waiting.delete(tcp);
      if (!tcp.destroyed) begin();
    }
    if (this.waiting.size > 0) this.timer ??= setTimeout(() => this.endSlow(), GRACE_MS / 10).unref();
  }

  private endSlow(): void {
    this.timer = undefined;
    const slow = [...this.running.values()].filter(({ since }) => performance.now() - since > GRACE_MS);
    for (const { tcp } of slow.slice(0, this.waiting.size)) this.fail(tcp, 'ERR_TLS_HANDSHAKE_TIMEOUT');
    this.beginWaiting();
  }

  /** Reports a fault in the same way as Node.js. */
  private fail(tcp: Socket, code: string): void {
    this.server.emit('clientError', Object.assign(new Error(code), { code }), tcp);
    tcp.destroy();
  }
}

function endpointsOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
