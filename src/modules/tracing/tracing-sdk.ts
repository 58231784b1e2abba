import type { IncomingHttpHeaders } from 'node:http';
import { hostname } from 'node:os';
import {
  type Context,
  defaultTextMapGetter,
  type Exception,
  ROOT_CONTEXT,
  type Tracer,
} from '@opentelemetry/api';
import {
  getNumberFromEnv,
  globalErrorHandler,
  setGlobalErrorHandler,
  W3CTraceContextPropagator,
} from '@opentelemetry/core';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http';
import {
  detectResources,
  type Resource,
  resourceAttributesEnvDetector,
  resourceFromAttributes,
  serviceNameEnvDetector,
} from '@opentelemetry/resources';
import { BatchSpanProcessor, type SpanLimits, TracerProvider } from '@opentelemetry/sdk-trace';
import type { Logger } from 'pino';
import { buildInfo } from '../../config/build-info.js';
import type { Settings } from '../../config/settings.js';
import { onceAMinute } from '../../logging/log-throttle.js';
import { createSampler } from './sampler.js';

/**
 * Maximum number of spans in one export. It is below the default of the SDK, because requests wait while a
 * batch is encoded.
 */
const MAX_BATCH_SIZE = 128;
/** How long spans wait for their batch to fill before they are exported. */
const BATCH_DELAY_MS = 1_000;

/**
 * The OpenTelemetry SDK, configured by `tracing` and otherwise by the `OTEL_*` variables. The provider is not
 * registered globally, so that no library can export a session key through it.
 */
export class TracingSdk {
  readonly tracer: Tracer;
  private readonly provider: TracerProvider;
  private readonly propagator = new W3CTraceContextPropagator();

  constructor({ tracing, service_name }: Settings, logger: Logger) {
    setGlobalErrorHandler(
      onceAMinute((error) =>
        logger.warn({ msg: 'traces cannot be exported', reason: describeExportError(error) }),
      ),
    );
    // The exporter would give the spans and the collector's token to the host's HTTP_PROXY. Its option for an
    // agent without a proxy would also turn off the variables for certificates.
    process.env.no_proxy = '*';
    const exporter = new OTLPTraceExporter({ url: tracing && tracesUrl(tracing.endpoint) });
    const processor = new BatchSpanProcessor({
      exporter,
      maxExportBatchSize: getNumberFromEnv('OTEL_BSP_MAX_EXPORT_BATCH_SIZE') ?? MAX_BATCH_SIZE,
      scheduledDelayMillis: getNumberFromEnv('OTEL_BSP_SCHEDULE_DELAY') ?? BATCH_DELAY_MS,
      exportTimeoutMillis: getNumberFromEnv('OTEL_BSP_EXPORT_TIMEOUT'),
      maxQueueSize: getNumberFromEnv('OTEL_BSP_MAX_QUEUE_SIZE'),
    });
    this.provider = new TracerProvider({
      resource: createResource(service_name),
      spanProcessors: [processor],
      sampler: createSampler(tracing?.sample_ratio, logger),
      spanLimits: spanLimits(),
    });
    this.tracer = this.provider.getTracer('kask', buildInfo.version);
  }

  /** Returns the trace context of the caller, which is empty if the headers have no valid one. */
  extractContext(headers: IncomingHttpHeaders): Context {
    return this.propagator.extract(ROOT_CONTEXT, headers, defaultTextMapGetter);
  }

  /** Exports the remaining spans. */
  async shutDown(): Promise<void> {
    await this.provider.shutdown().catch(globalErrorHandler);
  }
}

/**
 * The `code` of an export error is either the HTTP status of the collector's response, or the code of a
 * system error.
 */
function describeExportError(error: Exception): string | undefined {
  if (typeof error === 'string') return error;
  return typeof error.code === 'number' ? `status ${error.code}` : (error.code ?? error.message);
}

function tracesUrl(endpoint: string): string {
  const url = new URL(endpoint);
  if (url.pathname === '/') url.pathname = '/v1/traces';
  return url.href;
}

function createResource(serviceName: string): Resource {
  return resourceFromAttributes({
    'service.name': serviceName,
    'service.version': buildInfo.version,
    'host.name': hostname(),
    'process.pid': process.pid,
  }).merge(detectResources({ detectors: [resourceAttributesEnvDetector, serviceNameEnvDetector] }));
}

/** Returns the limits that the variables set. Kask's spans have no links. */
function spanLimits(): SpanLimits {
  const limit = (name: string): number | undefined =>
    getNumberFromEnv(`OTEL_SPAN_${name}_LIMIT`) ?? getNumberFromEnv(`OTEL_${name}_LIMIT`);
  return {
    attributeCountLimit: limit('ATTRIBUTE_COUNT'),
    attributeValueLengthLimit: limit('ATTRIBUTE_VALUE_LENGTH'),
    attributePerEventCountLimit: limit('ATTRIBUTE_PER_EVENT_COUNT'),
    eventCountLimit: limit('EVENT_COUNT'),
  };
}
