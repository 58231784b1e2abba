import { getOrCreateMetric, getToken, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { register } from 'prom-client';
import { Settings } from '../settings.js';

/** Each module that reloads files lists this provider. They share one gauge, and each sets its own label. */
export const reloadRefusedMetric = makeGaugeProvider({
  name: 'kask_reload_refused',
  help: '1 while a changed file cannot be used, and the previous content stays in use',
  labelNames: ['file'],
});

const TLS_EXPIRY = 'kask_tls_expiry_timestamp_seconds';

/** Modules share this gauge like `reloadRefusedMetric`. It is exposed only if `tls` or `cassandra.tls` is set. */
export const tlsExpiryMetric = {
  provide: getToken(TLS_EXPIRY),
  inject: [Settings],
  useFactory: ({ tls, cassandra }: Settings) =>
    getOrCreateMetric('Gauge', {
      name: TLS_EXPIRY,
      help: 'Unix time when the first certificate or revocation list of a file expires',
      labelNames: ['file'],
      registers: tls || cassandra.tls ? [register] : [],
    }),
};
