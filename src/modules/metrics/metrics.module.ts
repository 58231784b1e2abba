import { Module } from '@nestjs/common';
import { PrometheusModule } from '@willsoto/nestjs-prometheus';
import { MetricsController } from './metrics.controller.js';
import { processMetrics } from './process.metrics.js';
import { requestMetrics, RequestMetrics } from './request.metrics.js';

/**
 * How often the lag of the event loop is sampled. Each sample wakes the process: at the default of 10 ms,
 * sampling is most of what an idle process does. The reported lag includes this interval, so the dashboard
 * subtracts it.
 */
const EVENT_LOOP_SAMPLING_MS = 500;

/**
 * Serves /metrics. Other modules declare their metrics as providers. Labels may only have a bounded number of
 * values.
 */
@Module({
  imports: [
    PrometheusModule.register({
      controller: MetricsController,
      defaultMetrics: { enabled: true, config: { eventLoopMonitoringPrecision: EVENT_LOOP_SAMPLING_MS } },
    }),
  ],
  providers: [RequestMetrics, ...requestMetrics, ...processMetrics],
  exports: [RequestMetrics],
})
export class MetricsModule {}
