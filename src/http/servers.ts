import { once } from 'node:events';
import type { Server } from 'node:http';
import { Server as TcpServer } from 'node:net';
import { Injectable } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { Settings } from '../config/settings.js';
import { Metrics, samplesBy } from '../modules/metrics/metrics.js';
import { ConnectionLimits, connectionLimits } from './connection-limits.js';
import { HttpConnections } from './connections.js';
import { CHECK_CONNECTIONS_EVERY_MS, createServer, listen } from './server.js';
import { ServerTls } from './server-tls.js';
import { clientErrorHandler } from './unparsable-requests.js';

/** The management port has few clients: Prometheus and health checks. */
const MAX_MANAGEMENT_CONNECTIONS = 128;

/** While the server drains. */
const CLOSE_IDLE_EVERY_MS = 50;

/** The server for sessions and, if `management` is set, a second one without TLS for metrics and health. */
@Injectable()
export class HttpServers {
  readonly main: Server;
  readonly management: Server | undefined;

  constructor(
    private readonly settings: Settings,
    private readonly connections: HttpConnections,
    metrics: Metrics,
    { logger }: PinoLogger,
  ) {
    const tls = settings.tls && new ServerTls(settings.tls, metrics);
    this.main = createServer(tls?.options);
    tls?.reloadFor(this.main, connections, logger);
    this.management = settings.management && createServer();

    const limits = connectionLimits(settings.limits, logger);
    const managementLimits = new ConnectionLimits(MAX_MANAGEMENT_CONNECTIONS);
    connections.track(this.main, { limits, isManagement: false });
    if (this.management) connections.track(this.management, { limits: managementLimits, isManagement: true });
    for (const server of [this.main, this.management])
      server?.on('clientError', clientErrorHandler(connections, logger));

    metrics.gauge('kask_http_connections', 'Open client connections', () => connections.count);
    metrics.gauge('kask_http_connections_limit', 'Maximum open client connections', () => limits.max);
    metrics.counts('kask_http_connections_closed_total', 'Connections closed by the service, by reason', () =>
      samplesBy('reason', connections.closed),
    );
  }

  /** Resolves with the origins that the servers listen on. */
  async listen(): Promise<{ origin: string; management?: string }> {
    // Node starts its own check at this event, so that the process wakes once for both.
    this.main.once('listening', () => {
      setInterval(() => this.connections.closeOverdue(), CHECK_CONNECTIONS_EVERY_MS).unref();
    });
    const { settings } = this;
    const management = settings.management && (await listen(this.management as Server, settings.management));
    return { origin: await listen(this.main, settings), management };
  }

  /** Stops accepting connections for sessions, and resolves when the last one is closed. */
  async close(): Promise<void> {
    const closeIdle = setInterval(() => this.connections.closeIdle(), CLOSE_IDLE_EVERY_MS);
    // The method of http.Server would also cut off responses that clients are still reading, and stop the time limits.
    TcpServer.prototype.close.call(this.main);
    await once(this.main, 'close');
    clearInterval(closeIdle);
  }
}
