import { Global, Module } from '@nestjs/common';
import { PrometheusModule } from '@willsoto/nestjs-prometheus';
import { register } from 'prom-client';
import { Metrics } from './metrics.js';
import { MetricsController } from './metrics.controller.js';
import { processMetrics } from './process.metrics.js';
import { requestMetrics, RequestMetrics } from './request-metrics.js';

/**
 * Each sample wakes the process; at the default of 10 ms, sampling is most of what an idle process does. The metrics of the
 * event loop lag include this interval, so the dashboard subtracts it.
 */
const EVENT_LOOP_SAMPLING_MS = 500;

/** Serves /metrics. Other modules declare their metrics as providers. Labels may only have a bounded number of values. */
@Global()
@Module({
  imports: [
    PrometheusModule.register({
      controller: MetricsController,
      defaultMetrics: { enabled: true, config: { eventLoopMonitoringPrecision: EVENT_LOOP_SAMPLING_MS } },
    }),
  ],
  providers: [
    RequestMetrics,
    ...requestMetrics,
    ...processMetrics,
    { provide: Metrics, useValue: new Metrics(register) },
  ],
  exports: [RequestMetrics, Metrics],
})
export class MetricsModule {}
