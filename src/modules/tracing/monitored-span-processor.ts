import { type ExportResult, ExportResultCode, getNumberFromEnv } from '@opentelemetry/core';
import {
  BatchSpanProcessor,
  type ReadableSpan,
  type SpanExporter,
  type SpanProcessor,
} from '@opentelemetry/sdk-trace-base';
import type { Logger } from 'pino';
import type { Counter } from 'prom-client';

const MAX_QUEUE_SIZE = 2_048;
/** Smaller than the default of the SDK, because requests wait while a batch is encoded. */
const MAX_BATCH_SIZE = 128;
const BATCH_DELAY_MS = 1_000;

/** Exports spans in batches, counts the lost ones, and logs when exports begin to fail and when they succeed again. */
export class MonitoredSpanProcessor implements SpanProcessor {
  private readonly batches: BatchSpanProcessor;
  private readonly maxPending = getNumberFromEnv('OTEL_BSP_MAX_QUEUE_SIZE') ?? MAX_QUEUE_SIZE;
  /** Spans in the queue or in a running export. */
  private pending = 0;
  private isFailing = false;

  constructor(
    exporter: SpanExporter,
    private readonly dropped: Counter,
    private readonly logger: Logger,
  ) {
    const monitored: SpanExporter = {
      export: (spans, done) =>
        exporter.export(spans, (result) => {
          this.record(spans.length, result);
          done(result);
        }),
      shutdown: () => exporter.shutdown(),
    };
    this.batches = new BatchSpanProcessor(monitored, {
      maxQueueSize: this.maxPending,
      maxExportBatchSize: getNumberFromEnv('OTEL_BSP_MAX_EXPORT_BATCH_SIZE') ?? MAX_BATCH_SIZE,
      scheduledDelayMillis: getNumberFromEnv('OTEL_BSP_SCHEDULE_DELAY') ?? BATCH_DELAY_MS,
    });
  }

  onStart(): void {
    // Only spans that have ended are exported.
  }

  onEnd(span: ReadableSpan): void {
    // A full BatchSpanProcessor would drop the span without a notice.
    if (this.pending >= this.maxPending) return this.dropped.inc();
    this.pending++;
    this.batches.onEnd(span);
  }

  forceFlush(): Promise<void> {
    return this.batches.forceFlush();
  }

  shutdown(): Promise<void> {
    return this.batches.shutdown();
  }

  private record(spanCount: number, { code, error }: ExportResult): void {
    const hasFailed = code !== ExportResultCode.SUCCESS;
    this.pending -= spanCount;
    if (hasFailed) this.dropped.inc(spanCount);
    if (hasFailed === this.isFailing) return;
    this.isFailing = hasFailed;
    if (hasFailed) this.logger.warn({ msg: 'traces cannot be exported', reason: describeExportError(error) });
    else this.logger.info({ msg: 'traces are exported again' });
  }
}

/** The `code` of an export error is either the HTTP status of the collector's response, or the code of a system error. */
function describeExportError(error: (Error & { code?: number | string }) | undefined): string | undefined {
  return typeof error?.code === 'number' ? `status ${error.code}` : (error?.code ?? error?.message);
}
