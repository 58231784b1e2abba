import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { Counter } from 'prom-client';
import { buildInfo } from '../../config/build-info.js';
import type { Settings } from '../../config/settings.js';
import { exportRequest } from './otlp.js';
import type { Attributes, Span } from './span.js';

/** Maximum spans that wait while the collector is slow or away, at 1 to 2 kB each. Further ones are dropped. */
const MAX_WAITING = 2_048;
/** Maximum spans in one request: encoding them delays everything else. */
const BATCH = 128;
/** How long to wait for a full batch, in milliseconds. */
const BATCH_DELAY_MS = 1_000;
const REQUEST_TIMEOUT_MS = 10_000;
const FIRST_RETRY_MS = 500;
const MAX_RETRY_MS = 30_000;
/** How long the end of the process waits for the last spans, in milliseconds. */
const END_TIMEOUT_MS = 500;
/** The retryable statuses of OTLP/HTTP. */
const TEMPORARY = new Set([429, 502, 503, 504]);

interface Failure {
  reason: string;
  isTemporary: boolean;
}

/** Sends spans to a collector with OTLP over HTTP, one request at a time. A slow collector does not delay the service. */
export class SpanExporter {
  private readonly endpoint: URL;
  private readonly resource: Attributes;
  private readonly waiting: Span[] = [];
  private sending: Promise<void> | undefined;
  private stopWaiting = (): void => undefined;
  private isEnding = false;
  private hasFailed = false;

  constructor(
    { tracing, service_name }: Settings,
    private readonly dropped: Counter,
    private readonly logger: Logger,
  ) {
    this.endpoint = new URL(tracing?.endpoint ?? '');
    if (this.endpoint.pathname === '/') this.endpoint.pathname = '/v1/traces';
    this.resource = {
      'service.name': service_name,
      'service.version': buildInfo.version,
      'host.name': hostname(),
      'process.pid': process.pid,
    };
  }

  add(span: Span): void {
    if (this.waiting.length >= MAX_WAITING) return this.dropped.inc();
    this.waiting.push(span);
    this.sending ??= this.sendAll();
    if (this.waiting.length === BATCH) this.stopWaiting();
  }

  /** Sends the last spans, if the collector takes them soon. */
  async end(): Promise<void> {
    this.isEnding = true;
    this.stopWaiting();
    await Promise.race([this.sending, sleep(END_TIMEOUT_MS)]);
  }

  private async sendAll(): Promise<void> {
    let retryMs = FIRST_RETRY_MS;
    while (this.waiting.length > 0) {
      if (this.waiting.length < BATCH && !this.isEnding) await this.waitForBatch();
      const batch = this.waiting.slice(0, BATCH);
      const failure = await this.post(exportRequest(batch, this.resource, buildInfo.version));
      this.logChange(failure);
      if (failure?.isTemporary) {
        // The random part keeps many processes from retrying at the same time.
        await sleep(retryMs * (0.5 + Math.random() / 2), undefined, { ref: false });
        retryMs = Math.min(retryMs * 2, MAX_RETRY_MS);
      } else {
        retryMs = FIRST_RETRY_MS;
        this.waiting.splice(0, batch.length);
        if (failure) this.dropped.inc(batch.length);
      }
    }
    this.sending = undefined;
  }

  private waitForBatch(): Promise<void> {
    return new Promise((resolve) => {
      this.stopWaiting = resolve;
      setTimeout(resolve, BATCH_DELAY_MS).unref();
    });
  }

  private async post(body: string): Promise<Failure | undefined> {
    try {
      const response = await fetch(this.endpoint, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body,
        redirect: 'manual',
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      });
      const { ok, status } = response;
      const answer = await response.text();
      if (!ok) return { reason: `status ${status}`, isTemporary: TEMPORARY.has(status) };
      this.dropped.inc(rejectedSpans(answer));
      return undefined;
    } catch (error) {
      const { message, cause } = error as Error & { cause?: NodeJS.ErrnoException };
      return { reason: cause?.code ?? message, isTemporary: true };
    }
  }

  private logChange(failure: Failure | undefined): void {
    if (this.hasFailed === (failure !== undefined)) return;
    this.hasFailed = failure !== undefined;
    if (failure) this.logger.warn({ msg: 'traces cannot be exported', reason: failure.reason });
    else this.logger.info({ msg: 'traces are exported again' });
  }
}

/** The number of spans that the collector did not accept, from its `ExportTracePartialSuccess`. */
function rejectedSpans(answer: string): number {
  try {
    const { partialSuccess } = JSON.parse(answer) as { partialSuccess?: { rejectedSpans?: string | number } };
    return Number(partialSuccess?.rejectedSpans ?? 0);
  } catch {
    return 0;
  }
}
