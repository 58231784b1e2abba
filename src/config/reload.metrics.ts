import { makeGaugeProvider } from '@willsoto/nestjs-prometheus';

/** Each module that reloads files lists this provider. They share one gauge, and each sets its own label. */
export const reloadRefusedMetric = makeGaugeProvider({
  name: 'kask_reload_refused',
  help: '1 while a changed file cannot be used, and the previous content stays in use',
  labelNames: ['file'],
});
