import type { IncomingHttpHeaders } from 'node:http';
import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { Settings } from '../../config/settings.js';
import { Metrics } from '../metrics/metrics.js';
import { RequestTrace, type TracedServer } from './request-trace.js';
import { SpanExporter } from './span-exporter.js';
import { parseTraceContext } from './trace-context.js';

const DEFAULT_SAMPLE_RATIO = 0.01;

/** Decides which requests are traced: those that the caller traces, and a share of those without a trace context. */
@Injectable()
export class Tracer implements OnApplicationShutdown {
  /** Undefined without `tracing.endpoint`. Then no request is traced. */
  private readonly exporter: SpanExporter | undefined;
  private readonly sampleRatio: number;
  private readonly server: TracedServer;

  constructor(settings: Settings, metrics: Metrics, { logger }: PinoLogger) {
    const { tracing, listen_socket, listen_address, listen_port } = settings;
    const dropped = metrics.counter('kask_spans_dropped_total', 'Spans that could not be exported');
    this.exporter = tracing && new SpanExporter(settings, dropped, logger);
    this.sampleRatio = tracing?.sample_ratio ?? DEFAULT_SAMPLE_RATIO;
    this.server = {
      address: listen_socket ?? listen_address,
      port: listen_socket === undefined && listen_port > 0 ? listen_port : undefined,
      report: (span) => this.exporter?.add(span),
    };
  }

  /**
   * Returns undefined if the request is not traced.
   *
   * @param startedAt of `performance.now()`
   */
  begin(headers: IncomingHttpHeaders, startedAt: number): RequestTrace | undefined {
    if (!this.exporter) return undefined;
    const caller = parseTraceContext(headers);
    const isSampled = caller ? caller.isSampled : Math.random() < this.sampleRatio;
    return isSampled ? new RequestTrace(this.server, startedAt, caller) : undefined;
  }

  async onApplicationShutdown(): Promise<void> {
    await this.exporter?.end();
  }
}
