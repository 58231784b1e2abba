import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { Injectable } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import type { Counter } from 'prom-client';
import { MEMORY } from '../../../config/capacity.js';
import { Handshakes } from '../handshakes/handshakes.js';
import { CERTIFICATE_EXPIRED, REVERIFY_AFTER_MS, verifiedCertificate } from '../tls/peer-certificate.js';
import { CLOSE_REASONS } from './close-reasons.js';
import { HttpConnection, RECYCLE_EVERY_MS } from './connection.js';
import type { ConnectionLimits } from './connection-limits.js';
import { MemoryBudget } from '../memory/memory-budget.js';

/** Idle connections are closed after this time, in milliseconds. Proxies should close theirs earlier. */
const MAX_IDLE_MS = 72_000;

/**
 * How long an idle connection stays open after its client certificate is no longer trusted. During this time,
 * the next response closes the connection, so that a busy client loses no request.
 */
const UNTRUSTED_IDLE_MS = 5_000;
/**
 * How long any connection stays open after its client certificate is no longer trusted. With a check every
 * second, the connection ends within the ten seconds that ADR 0008 promises.
 */
const UNTRUSTED_MS = 9_000;

const CONNECTIONS = new WeakMap<Socket, HttpConnection>();

export function isOnManagementPort({ socket }: { socket: Socket }): boolean {
  return CONNECTIONS.get(socket)?.isManagement ?? false;
}

export function portOf(request: { socket: Socket }): 'main' | 'management' {
  return isOnManagementPort(request) ? 'management' : 'main';
}

export interface PortOptions {
  limits?: ConnectionLimits;
  /** The memory budget of TLS handshakes. */
  handshakeBytes?: number;
  isManagement: boolean;
}

/**
 * Tracks the open connections of all servers, and closes those that are idle, slow or no longer trusted.
 *
 * A request is in flight from the end of its head to the end of its response, and a connection without such a
 * request is idle. `closeIdleConnections` of Node.js is not enough, because it spares connections that have
 * sent nothing yet, or only part of a head.
 */
@Injectable()
export class ConnectionsService {
  private readonly open = new Set<HttpConnection>();
  /**
   * The memory budgets for request heads. Each port has its own, so that clients of the main port cannot make
   * a scrape of the metrics fail.
   */
  private readonly budgets = { main: this.newBudget(), management: this.newBudget() };
  private isRecycling = (): boolean => false;

  /** @param closed counts the connections that the service has closed */
  constructor(@InjectMetric('kask_http_connections_closed_total') readonly closed: Counter<'reason'>) {
    for (const reason of CLOSE_REASONS) closed.inc({ reason }, 0);
  }

  /** The number of open connections, including those in their TLS handshake. */
  get count(): number {
    return this.open.size;
  }

  get requestsInFlight(): number {
    return [...this.open].reduce((sum, connection) => sum + connection.requestsInFlight, 0);
  }

  /** Tracks all future connections of a server. Call this before the server listens. */
  track(server: Server, port: PortOptions): void {
    const isTls = 'setSecureContext' in server;
    const onFinished = (connection: HttpConnection, socket: TLSSocket): boolean =>
      this.endHandshake(connection, socket, server);
    const handshakes =
      isTls && new Handshakes(server, { maxBytes: port.handshakeBytes ?? Infinity, onFinished });
    server.on('connection', (socket: Socket) => {
      // Node.js keeps an address that has been read once. After a reset the system no longer reports it, and
      // AccessGuard would refuse the logout that a sidecar proxy has sent before.
      void socket.remoteAddress;
      const connection = this.add(socket, isTls, port);
      if (handshakes && !socket.destroyed) handshakes.start(connection);
    });
  }

  /** Returns the connection of a request. An unknown socket is added as a connection of the main port. */
  of({ socket }: { socket: Socket }): HttpConnection {
    return CONNECTIONS.get(socket) ?? this.add(socket, 'encrypted' in socket, { isManagement: false });
  }

  /** Whether a socket belongs to a tracked connection. A TLS socket does so only after its handshake. */
  has(socket: Socket): boolean {
    return CONNECTIONS.has(socket);
  }

  /**
   * While the condition holds, closes each connection after a response within the next 15 seconds, so that
   * clients leave gradually. They reconnect to this process until the load balancer has noticed, so closing
   * sooner would cost a TLS handshake for each request, and all CPU time
   * (docs/change/overload.md#small-troubles-come-first).
   */
  recycleWhile(condition: () => boolean): void {
    this.isRecycling = condition;
  }

  /** Closes each connection that is open now after its next response. */
  closeAfterNextResponses(): void {
    for (const connection of this.open) connection.closeAfterNextResponse();
  }

  closeIdle(): void {
    for (const connection of this.open) connection.closeIfIdleSince(Infinity);
  }

  /** Closes idle, slow, recycled and no longer trusted connections. A timer has to call this every second. */
  closeOverdue(): void {
    const now = performance.now();
    const unixMs = Date.now();
    for (const connection of this.open) {
      connection.closeIfSlowReader(now);
      if (now >= connection.recycleAt) {
        connection.recycleAt += RECYCLE_EVERY_MS;
        if (this.isRecycling()) connection.closeAfterNextResponse();
      }
      if (now >= connection.reverifyAt) connection.closeAfterNextResponse();
      const untrustedMs = unixMs - connection.trustedUntil;
      if (untrustedMs < 0) continue;
      connection.closeAfterNextResponse();
      if (untrustedMs >= UNTRUSTED_MS) connection.socket.destroy();
    }
    // After a stall, a timer runs before the sockets are read, so a connection with a request can look idle.
    // `setImmediate` delays the check of idle connections until Node.js has read them.
    setImmediate(() => {
      for (const connection of this.open) {
        connection.closeIfIdleSince(now - MAX_IDLE_MS);
        if (unixMs - connection.trustedUntil >= UNTRUSTED_IDLE_MS && connection.requestsInFlight === 0)
          connection.socket.destroySoon();
      }
    });
  }

  /**
   * Closes all TLS connections, so that clients connect again and are verified anew.
   * Which of them would still be trusted is not checked
   * (docs/change/decisions/0008-new-trusted-certificates-close-connections.md).
   */
  closeTlsConnections(): void {
    for (const connection of this.open) {
      if (!connection.isTls) continue;
      connection.trustedUntil = Math.min(connection.trustedUntil, Date.now());
      connection.closeAfterNextResponse();
    }
  }

  private add(socket: Socket, isTls: boolean, { limits, isManagement }: PortOptions): HttpConnection {
    const connection = new HttpConnection(socket, {
      isTls,
      isManagement,
      closed: this.closed,
      budget: isManagement ? this.budgets.management : this.budgets.main,
    });
    CONNECTIONS.set(socket, connection);
    if (limits && !limits.admit(connection)) {
      connection.close('refused');
    } else if (!socket.closed) {
      this.open.add(connection);
      socket.on('close', () => {
        this.open.delete(connection);
        // The connection counts toward the limit until the service has finished its request. Otherwise a
        // client could start any number of requests by disconnecting after each.
        connection.release(() => limits?.remove(connection));
      });
    }
    return connection;
  }

  private newBudget(): MemoryBudget {
    return new MemoryBudget({ ...MEMORY.heads, evict: ({ req }) => this.of(req).evict() });
  }

  /** Returns whether the client has a verified certificate. */
  private endHandshake(connection: HttpConnection, socket: TLSSocket, server: Server): boolean {
    connection.socket = socket;
    CONNECTIONS.set(socket, connection);
    // OpenSSL checks the expiry when a TLS session begins, but neither later nor when the session is resumed.
    const expiresAt = certificateExpiry(socket);
    if (expiresAt <= Date.now()) {
      // The handler of failed handshakes logs and counts the refusal, and closes the socket.
      const error = Object.assign(new Error('certificate has expired'), { code: CERTIFICATE_EXPIRED });
      server.emit('clientError', error, socket);
    }
    // The time varies, so that connections that have opened together do not reconnect together.
    if (expiresAt < Infinity)
      connection.reverifyAt = performance.now() + (REVERIFY_AFTER_MS * (1 + Math.random())) / 2;
    // closeTlsConnections may have been called during the handshake.
    connection.trustedUntil = Math.min(connection.trustedUntil, expiresAt);
    return expiresAt < Infinity;
  }
}

/**
 * Returns when the verified certificate of a client expires, as Unix time in milliseconds; Infinity without
 * one. A certificate that cannot be read counts as expired.
 */
function certificateExpiry(socket: TLSSocket): number {
  try {
    const certificate = verifiedCertificate(socket);
    return certificate ? Date.parse(certificate.valid_to) : Infinity;
  } catch {
    return 0;
  }
}
