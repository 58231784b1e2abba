import { CLIENT, randomHex, SERVER, Span, type Trace } from './span.js';
import type { TraceContext } from './trace-context.js';

export interface RequestOutcome {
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

export interface TracedServer {
  address: string;
  port: number | undefined;
  /** Is called with each span that has ended. */
  report: (span: Span) => void;
}

/** The methods of the semantic conventions (https://opentelemetry.io/docs/specs/semconv/http/http-spans/). */
const METHODS = new Set(['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'CONNECT', 'OPTIONS', 'TRACE', 'PATCH']);

/** The trace of one request: a span for the request itself, and one for each statement that it sends to Cassandra. */
export class RequestTrace {
  private readonly trace: Trace;
  private readonly span: Span;

  constructor(
    private readonly server: TracedServer,
    startedAt: number,
    caller?: TraceContext,
  ) {
    const epochMs = Date.now() - performance.now();
    this.trace = { id: caller?.traceId ?? randomHex(16), state: caller?.state, epochMs };
    this.span = new Span(this.trace, SERVER, caller?.spanId);
    this.span.startedAt = startedAt;
  }

  get traceId(): string {
    return this.trace.id;
  }

  /** Begins the span of a request to another service. */
  beginClient(name: string): Span {
    const span = new Span(this.trace, CLIENT, this.span.id);
    span.name = name;
    return span;
  }

  endClient(span: Span): void {
    span.endedAt = performance.now();
    this.server.report(span);
  }

  end({ method, route, status, version, scheme, problem, session }: RequestOutcome): void {
    const { span } = this;
    const { address, port, report } = this.server;
    const isKnown = METHODS.has(method);
    span.name = `${isKnown ? method : 'HTTP'} ${route}`;
    if (status >= 500) span.error = problem ?? String(status);
    span.attributes = {
      'http.route': route,
      'server.address': address,
      'server.port': port,
      'http.request.method': isKnown ? method : '_OTHER',
      'http.request.method_original': isKnown ? undefined : method,
      'http.response.status_code': status,
      'url.scheme': scheme,
      'network.protocol.version': version,
      'error.type': span.error,
      'kask.session': session,
    };
    span.endedAt = performance.now();
    report(span);
  }
}
