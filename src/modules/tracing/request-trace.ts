import {
  type Attributes,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer,
} from '@opentelemetry/api';

export interface FinishedRequest {
  method: string;
  /** The path without the session key, such as `/sessions/v1/:key`. */
  route: string;
  /** 499 if the client left before it had the response. */
  status: number;
  /** HTTP version, such as `1.1`. */
  version: string;
  scheme: 'http' | 'https';
  /** The type of the problem document. */
  problem: string | undefined;
  /** The keyed hash of the session key. */
  session: string | undefined;
}

/** The methods of the semantic conventions (https://opentelemetry.io/docs/specs/semconv/http/http-spans/). */
const METHODS = new Set(['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'CONNECT', 'OPTIONS', 'TRACE', 'PATCH']);

/**
 * The trace of one request: a span for the request itself, and one for each statement that it sends to
 * Cassandra. Names and attributes must not contain a session key, so spans have neither URLs nor error
 * messages.
 */
export class RequestTrace {
  /**
   * @param epochMs the Unix time at which `performance.now()` was 0. The SDK would read the clock for each
   * span, in whole milliseconds, and a statement could then seem to end after its request.
   */
  constructor(
    private readonly tracer: Tracer,
    private readonly span: Span,
    private readonly epochMs: number,
  ) {}

  get traceId(): string {
    return this.span.spanContext().traceId;
  }

  /**
   * Begins the span of a request to another service. End it with `endSpan`, which uses the clock of this
   * trace.
   */
  beginClient(name: string): Span {
    const parent = trace.setSpan(ROOT_CONTEXT, this.span);
    return this.tracer.startSpan(name, { kind: SpanKind.CLIENT, startTime: this.now() }, parent);
  }

  addEvent(span: Span, name: string, attributes: Attributes): void {
    span.addEvent(name, attributes, this.now());
  }

  /**
   * Ends a span at the current time of this trace.
   *
   * @param errorType the attribute `error.type`, which marks the span as failed; undefined after a success
   */
  endSpan(span: Span, errorType: string | undefined): void {
    if (errorType !== undefined)
      span
        .setAttribute('error.type', errorType)
        .setStatus({ code: SpanStatusCode.ERROR, message: errorType });
    span.end(this.now());
  }

  /** Names and ends the span of the request. Only a status of 500 or above marks it as failed. */
  end({ method, route, status, version, scheme, problem, session }: FinishedRequest): void {
    const isKnown = METHODS.has(method);
    this.span.updateName(`${isKnown ? method : 'HTTP'} ${route}`).setAttributes({
      'http.route': route,
      'http.request.method': isKnown ? method : '_OTHER',
      'http.request.method_original': isKnown ? undefined : method,
      'http.response.status_code': status,
      'url.scheme': scheme,
      'network.protocol.version': version,
      'kask.session': session,
    });
    this.endSpan(this.span, status >= 500 ? (problem ?? String(status)) : undefined);
  }

  private now(): number {
    return this.epochMs + performance.now();
  }
}
