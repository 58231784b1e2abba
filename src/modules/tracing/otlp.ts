import { type Attributes, SERVER, type Span, type Trace } from './span.js';

const STATUS_ERROR = 2;
/** Bits of `SpanFlags`: the span is sampled, `isRemote` is known, and the parent is in another process. */
const FLAGS = { sampled: 0x01, hasIsRemote: 0x100, isRemote: 0x200 };

/**
 * Encodes spans as the JSON body of an OTLP 1 export (https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding):
 * ids are hexadecimal, and 64-bit numbers are strings.
 */
export function exportRequest(spans: readonly Span[], resource: Attributes, version: string): string {
  const scopeSpans = [{ scope: { name: 'kask', version }, spans: spans.map(encodeSpan) }];
  return JSON.stringify({ resourceSpans: [{ resource: { attributes: encode(resource) }, scopeSpans }] });
}

function encodeSpan({ trace, kind, parentId, error, ...span }: Span): object {
  const isParentRemote = kind === SERVER && parentId !== undefined;
  return {
    traceId: trace.id,
    spanId: span.id,
    parentSpanId: parentId,
    traceState: trace.state,
    flags: FLAGS.sampled | FLAGS.hasIsRemote | (isParentRemote ? FLAGS.isRemote : 0),
    name: span.name,
    kind,
    startTimeUnixNano: nanoseconds(trace, span.startedAt),
    endTimeUnixNano: nanoseconds(trace, span.endedAt),
    attributes: encode(span.attributes),
    events: span.events.map(({ name, at, attributes }) => ({
      timeUnixNano: nanoseconds(trace, at),
      name,
      attributes: encode(attributes),
    })),
    status: error === undefined ? {} : { code: STATUS_ERROR, message: error },
  };
}

function encode(attributes: Attributes): object[] {
  return Object.entries(attributes)
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => ({
      key,
      value: typeof value === 'number' ? { intValue: String(value) } : { stringValue: value },
    }));
}

/** A double holds the Unix time with a precision of microseconds. */
function nanoseconds({ epochMs }: Trace, at: number): string {
  return `${Math.round((epochMs + at) * 1_000)}000`;
}
