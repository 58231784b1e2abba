import { Module } from '@nestjs/common';
import { makeCounterProvider } from '@willsoto/nestjs-prometheus';
import { reloadRefusedMetric, tlsValidityMetrics } from '../config/reload.metrics.js';
import { HttpServerModule } from './http-server.module.js';
import { ServerTlsService } from './server/tls/server-tls.service.js';

const tlsMetrics = [
  makeCounterProvider({
    name: 'kask_tls_reloads_total',
    help: 'Reloads of changed TLS files, by result',
    labelNames: ['result'],
  }),
  reloadRefusedMetric,
  ...tlsValidityMetrics,
];

/** Only imported if the settings have a section `tls`. */
@Module({ imports: [HttpServerModule], providers: [ServerTlsService, ...tlsMetrics] })
export class TlsModule {}
