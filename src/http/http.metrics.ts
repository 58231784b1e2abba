import { makeCounterProvider, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { HttpConnections } from './connections/connections.service.js';
import { HttpServers } from './servers.service.js';

export const httpMetrics = [
  makeGaugeProvider({
    name: 'kask_http_connections',
    help: 'Open client connections',
    inject: [HttpConnections],
    collect(connections: HttpConnections) {
      this.set(connections.count);
    },
  }),
  makeGaugeProvider({
    name: 'kask_http_connections_limit',
    help: 'Maximum open client connections',
    inject: [HttpServers],
    collect(servers: HttpServers) {
      this.set(servers.limits.max);
    },
  }),
  makeCounterProvider({
    name: 'kask_http_connections_closed_total',
    help: 'Connections closed by the service, by reason',
    labelNames: ['reason'],
  }),
];
