import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { Injectable } from '@nestjs/common';
import { CLOSE_REASONS, type CloseReason, HttpConnection } from './connection.js';
import type { ConnectionLimits } from './connection-limits.js';
import { addTo, removeFrom } from './transient-items.js';

/** Idle connections are closed after this time, in milliseconds. Proxies should close theirs earlier. */
const MAX_IDLE_MS = 72_000;

/**
 * When a client certificate is no longer trusted, the next response closes its connection. A connection without a request
 * is closed after the first time, in milliseconds, and any other after the second.
 */
const UNTRUSTED_IDLE_MS = 5_000;
const UNTRUSTED_MS = 9_000;

/**
 * Property of a socket. V8 would keep the values of a `WeakMap`, and so all closed connections, until the next major garbage
 * collection.
 */
const CONNECTION = Symbol('connection');

type ClientSocket = Socket & { [CONNECTION]?: HttpConnection };

/** `_parent` is the TCP socket. Node.js does not document it, but a search by addresses would miss a socket after a reset. */
type SecureSocket = TLSSocket & ClientSocket & { _parent: ClientSocket };

interface PortOptions {
  limits?: ConnectionLimits;
  isManagement: boolean;
}

/**
 * The open connections of all servers. A request is in flight from the end of its head to the end of its response. Node's
 * own `closeIdleConnections` spares connections that have sent nothing yet, or half a head.
 */
@Injectable()
export class HttpConnections {
  /** How many connections the service has closed. */
  readonly closed = Object.fromEntries(CLOSE_REASONS.map((each) => [each, 0])) as Record<CloseReason, number>;
  private readonly open: HttpConnection[] = [];
  private isKeepAliveOff = false;

  /** Includes connections during their TLS handshake. */
  get count(): number {
    return this.open.length;
  }

  get requestsInFlight(): number {
    return this.open.reduce((sum, connection) => sum + connection.requestsInFlight, 0);
  }

  /** Adds the connections of a server that does not listen yet. */
  track(server: Server, port: PortOptions): void {
    const isTls = 'setSecureContext' in server;
    server.on('connection', (socket: Socket) => this.add(socket, isTls, port));
    if (isTls)
      server.prependListener('secureConnection', (socket: SecureSocket) => this.endHandshake(socket));
  }

  /** The connection of a request. */
  of({ socket }: { socket: ClientSocket }): HttpConnection {
    return socket[CONNECTION] ?? this.add(socket, 'encrypted' in socket, { isManagement: false });
  }

  /** Whether the connection is open for requests. With TLS it is not before the end of the handshake. */
  has(socket: ClientSocket): boolean {
    return socket[CONNECTION] !== undefined;
  }

  /** The next response on each connection closes it, so that clients connect again, to another instance. */
  disableKeepAlive(): void {
    this.isKeepAliveOff = true;
    for (const connection of this.open) connection.closeAfterNextResponse();
  }

  /** Applies to new connections. Older ones are still closed after their next response. */
  enableKeepAlive(): void {
    this.isKeepAliveOff = false;
  }

  closeIdle(): void {
    for (const connection of this.open) connection.closeIfIdleSince(Infinity);
  }

  /** Closes idle, slow and no longer trusted connections. Has to be called every second. */
  closeOverdue(): void {
    // The loop blocks requests, so it does not read the clocks for each connection.
    const now = performance.now();
    const unixMs = Date.now();
    for (const connection of this.open) {
      connection.closeIfIdleSince(now - MAX_IDLE_MS);
      connection.closeIfSlowReader(now);
      const untrustedMs = unixMs - connection.trustedUntil;
      if (untrustedMs < 0) continue;
      connection.closeAfterNextResponse();
      if (untrustedMs >= UNTRUSTED_MS) connection.socket.destroy();
      else if (untrustedMs >= UNTRUSTED_IDLE_MS && connection.requestsInFlight === 0)
        connection.socket.destroySoon();
    }
  }

  /**
   * Closes all connections with a client certificate, so that clients connect again and are verified anew. Which of them
   * would still be trusted is not checked (docs/change/decisions/0008-new-trusted-certificates-close-connections.md).
   */
  closeAuthenticated(): void {
    for (const connection of this.open) {
      if (!connection.mayHaveCertificate) continue;
      connection.trustedUntil = Date.now();
      connection.closeAfterNextResponse();
    }
  }

  private add(socket: ClientSocket, isTls: boolean, { limits, isManagement }: PortOptions): HttpConnection {
    const connection = new HttpConnection(socket, {
      isTls,
      isManagement,
      isKeepAliveOff: this.isKeepAliveOff,
      closed: this.closed,
    });
    socket[CONNECTION] = connection;
    if (limits && !limits.admit(connection)) {
      connection.close('refused');
    } else if (!socket.closed) {
      addTo(this.open, connection, 'openIndex');
      socket.on('close', () => {
        removeFrom(this.open, connection, 'openIndex');
        limits?.remove(connection);
      });
    }
    return connection;
  }

  private endHandshake(socket: SecureSocket): void {
    const connection = this.of({ socket: socket._parent });
    connection.socket = socket;
    socket[CONNECTION] = connection;
    const certificate = socket.authorized ? socket.getPeerX509Certificate() : undefined;
    // Node also sets `authorized` if a client resumes a session of TLS 1.3 in which it had shown no certificate.
    socket.authorized = certificate !== undefined;
    // OpenSSL checks the expiry when a TLS session begins, but neither later nor when the session is resumed.
    const expiresAt = certificate ? Date.parse(certificate.validTo) : Infinity;
    if (expiresAt <= Date.now()) socket.destroy();
    // closeAuthenticated may have been called during the handshake.
    connection.trustedUntil = certificate ? Math.min(connection.trustedUntil, expiresAt) : Infinity;
  }
}
