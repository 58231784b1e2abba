import type { IncomingHttpHeaders } from 'node:http';

/** The trace that the caller of a request takes part in. */
export interface TraceContext {
  /** 32 hexadecimal digits. */
  traceId: string;
  /** 16 hexadecimal digits. */
  spanId: string;
  isSampled: boolean;
  state: string | undefined;
}

/** Version, trace id, parent id and flags (W3C Trace Context section 3.2). Later versions may append a dash and more. */
const TRACEPARENT = /^(?!ff)([\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(-.*)?$/;
const SAMPLED = 1;
/** Longer states need not be propagated (section 3.3.1.5). */
const MAX_STATE_LENGTH = 512;

/** Returns undefined if the headers are missing or invalid. */
export function parseTraceContext(headers: IncomingHttpHeaders): TraceContext | undefined {
  const { traceparent, tracestate } = headers;
  if (typeof traceparent !== 'string') return undefined;
  const [, version, traceId, spanId, flags = '', rest] = TRACEPARENT.exec(traceparent) ?? [];
  if (!traceId || !spanId || (version === '00' && rest)) return undefined;
  const isSampled = (Number.parseInt(flags, 16) & SAMPLED) !== 0;
  const state = tracestate?.toString() || undefined;
  return { traceId, spanId, isSampled, state: state && state.length <= MAX_STATE_LENGTH ? state : undefined };
}
