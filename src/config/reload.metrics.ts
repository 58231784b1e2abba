import { getOrCreateMetric, getToken, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { register } from 'prom-client';
import { Settings } from './settings.js';

/**
 * Provides the gauge of refused reloads. Each module that reloads files lists this provider. The modules
 * share one gauge, and each sets its own value of the label `file`.
 */
export const reloadRefusedMetric = makeGaugeProvider({
  name: 'kask_reload_refused',
  help: '1 while a changed file cannot be used, and the previous content stays in use',
  labelNames: ['file'],
});

/**
 * Provides the gauges for the expiry of TLS files, which modules share like `reloadRefusedMetric`. The gauges
 * are exposed only if `tls` or `cassandra.tls` is set.
 */
export const tlsValidityMetrics = Object.entries({
  kask_tls_expiry_timestamp_seconds: 'Unix time when the first certificate of a file expires',
  kask_tls_lifetime_seconds: 'Whole period of validity of the certificate of a file that expires first',
}).map(([name, help]) => ({
  provide: getToken(name),
  inject: [Settings],
  useFactory: ({ tls, cassandra }: Settings) =>
    getOrCreateMetric('Gauge', {
      name,
      help,
      labelNames: ['file'],
      registers: tls || cassandra.tls ? [register] : [],
    }),
}));
