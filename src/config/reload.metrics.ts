import { makeGaugeProvider } from '@willsoto/nestjs-prometheus';

/** Each module that reloads files lists this provider. They share one gauge, and each sets its own label. */
export const reloadRefusedMetric = makeGaugeProvider({
  name: 'kask_reload_refused',
  help: '1 while a changed file cannot be used, and the previous content stays in use',
  labelNames: ['file'],
});

/** Shared in the same way. */
export const tlsExpiryMetric = makeGaugeProvider({
  name: 'kask_tls_expiry_timestamp_seconds',
  help: 'Unix time when the first certificate or revocation list of a file expires',
  labelNames: ['file'],
});
