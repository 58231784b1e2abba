import { Injectable } from '@nestjs/common';
import {
  InjectMetric,
  makeCounterProvider,
  makeGaugeProvider,
  makeHistogramProvider,
} from '@willsoto/nestjs-prometheus';
import type { Counter, Gauge, Histogram } from 'prom-client';

/** The first two metrics have the names, labels and buckets of the Go service, which existing dashboards expect. */
export const requestMetrics = [
  makeCounterProvider({
    name: 'http_requests_total',
    help: 'Requests under base_uri, by status code',
    labelNames: ['code', 'method'],
  }),
  makeHistogramProvider({
    name: 'http_request_duration_seconds',
    help: 'Time from the arrival of a request under base_uri to the end of its response',
    labelNames: ['code', 'method'],
    buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1],
  }),
  makeGaugeProvider({
    name: 'kask_http_requests_in_flight',
    help: 'Requests under base_uri without a complete response',
  }),
];

/** Counts and times the requests for sessions. */
@Injectable()
export class RequestMetrics {
  constructor(
    @InjectMetric('http_requests_total') private readonly requests: Counter,
    @InjectMetric('http_request_duration_seconds') private readonly durations: Histogram,
    @InjectMetric('kask_http_requests_in_flight') private readonly inFlight: Gauge,
  ) {
    // Without a sample of 0 before the first failure, `rate` would miss that failure.
    for (const method of ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'])
      for (const code of [500, 503, 504]) requests.inc({ code, method }, 0);
  }

  begin(): void {
    this.inFlight.inc();
  }

  end(labels: { code: number; method: string }, seconds: number): void {
    this.inFlight.dec();
    this.requests.inc(labels);
    this.durations.observe(labels, seconds);
  }
}
