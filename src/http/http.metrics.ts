import { makeCounterProvider, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { ConnectionsService } from './server/connections/connections.service.js';
import { ServersService } from './servers.service.js';

export const httpMetrics = [
  makeGaugeProvider({
    name: 'kask_http_connections',
    help: 'Open client connections',
    inject: [ConnectionsService],
    collect(connections: ConnectionsService) {
      this.set(connections.count);
    },
  }),
  makeGaugeProvider({
    name: 'kask_http_connections_limit',
    help: 'Maximum open client connections',
    inject: [ServersService],
    collect(servers: ServersService) {
      this.set(servers.maxConnections);
    },
  }),
  makeCounterProvider({
    name: 'kask_http_connections_closed_total',
    help: 'Connections closed by the service, by reason',
    labelNames: ['reason'],
  }),
];
