import { Module } from '@nestjs/common';
import { makeCounterProvider, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { reloadRefusedMetric } from '../config/reload.metrics.js';
import { HttpModule } from './http.module.js';
import { ServerTls } from './server-tls.js';

const tlsMetrics = [
  makeCounterProvider({
    name: 'kask_tls_reloads_total',
    help: 'Reloads of changed TLS files, by result',
    labelNames: ['result'],
  }),
  reloadRefusedMetric,
  makeGaugeProvider({
    name: 'kask_tls_expiry_timestamp_seconds',
    help: 'Unix time when the first certificate or revocation list of a file expires',
    labelNames: ['file'],
  }),
];

/** Only imported if the settings have a section `tls`. */
@Module({ imports: [HttpModule], providers: [ServerTls, ...tlsMetrics] })
export class TlsModule {}
