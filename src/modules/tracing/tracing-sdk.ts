import type { IncomingHttpHeaders } from 'node:http';
import { hostname } from 'node:os';
import { type Context, defaultTextMapGetter, ROOT_CONTEXT, type Tracer } from '@opentelemetry/api';
import { getStringFromEnv, W3CTraceContextPropagator } from '@opentelemetry/core';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http';
import {
  detectResources,
  envDetector,
  type Resource,
  resourceFromAttributes,
} from '@opentelemetry/resources';
import {
  BasicTracerProvider,
  ParentBasedSampler,
  TraceIdRatioBasedSampler,
  type TracerConfig,
} from '@opentelemetry/sdk-trace-base';
import type { Logger } from 'pino';
import type { Counter } from 'prom-client';
import { buildInfo } from '../../config/build-info.js';
import type { Settings } from '../../config/settings.js';
import { MonitoredSpanProcessor } from './monitored-span-processor.js';

const DEFAULT_SAMPLE_RATIO = 0.01;

/**
 * The OpenTelemetry SDK, configured by `tracing` and otherwise by the `OTEL_*` variables. The provider is not registered globally,
 * so that no library can export a session key through it.
 */
export class TracingSdk {
  readonly tracer: Tracer;
  private readonly provider: BasicTracerProvider;
  private readonly propagator = new W3CTraceContextPropagator();

  constructor({ tracing, service_name }: Settings, dropped: Counter, logger: Logger) {
    const exporter = new OTLPTraceExporter({ url: tracing && tracesUrl(tracing.endpoint) });
    this.provider = new BasicTracerProvider({
      resource: resourceOf(service_name),
      spanProcessors: [new MonitoredSpanProcessor(exporter, dropped, logger)],
      ...sampling(tracing?.sample_ratio),
    });
    this.tracer = this.provider.getTracer('kask', buildInfo.version);
  }

  /** Returns the trace context of the caller, which is empty if the headers have no valid one. */
  contextOf(headers: IncomingHttpHeaders): Context {
    return this.propagator.extract(ROOT_CONTEXT, headers, defaultTextMapGetter);
  }

  /** Exports the remaining spans. */
  async shutDown(): Promise<void> {
    // The processor has logged the failure.
    await this.provider.shutdown().catch(() => undefined);
  }
}

function tracesUrl(endpoint: string): string {
  const url = new URL(endpoint);
  if (url.pathname === '/') url.pathname = '/v1/traces';
  return url.href;
}

function resourceOf(serviceName: string): Resource {
  return resourceFromAttributes({
    'service.name': serviceName,
    'service.version': buildInfo.version,
    'host.name': hostname(),
    'process.pid': process.pid,
  }).merge(detectResources({ detectors: [envDetector] }));
}

/** Without a sampler, the SDK reads `OTEL_TRACES_SAMPLER`. Its own default would trace every request. */
function sampling(ratio: number | undefined): Pick<TracerConfig, 'sampler'> {
  if (ratio === undefined && getStringFromEnv('OTEL_TRACES_SAMPLER')) return {};
  const root = new TraceIdRatioBasedSampler(ratio ?? DEFAULT_SAMPLE_RATIO);
  return { sampler: new ParentBasedSampler({ root }) };
}
