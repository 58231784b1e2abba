import { Global, Module } from '@nestjs/common';
import { collectDefaultMetrics, register, Registry } from 'prom-client';
import { Metrics } from './metrics.js';

/**
 * Each sample wakes the process; at the default of 10 ms, sampling is most of what an idle process does. The metrics of the
 * event loop lag include this interval, so the dashboard subtracts it.
 */
const EVENT_LOOP_SAMPLING_MS = 500;

@Global()
@Module({
  providers: [{ provide: Registry, useFactory: createRegistry }, Metrics],
  exports: [Registry, Metrics],
})
export class MetricsModule {}

function createRegistry(): Registry {
  collectDefaultMetrics({ eventLoopMonitoringPrecision: EVENT_LOOP_SAMPLING_MS });
  return register;
}
