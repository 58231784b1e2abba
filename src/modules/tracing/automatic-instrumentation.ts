import { Server } from 'node:http';
import { isSpanContextValid, trace } from '@opentelemetry/api';

/** Returns whether other code traces this process, such as an agent that `NODE_OPTIONS` has loaded. */
export function isAutomaticInstrumentationLoaded(): boolean {
  // Kask registers no global provider, and without one a span has no id. The span does not end, so it is not
  // exported.
  const hasGlobalProvider = isSpanContextValid(trace.getTracer('kask').startSpan('probe').spanContext());
  // Agents see requests by wrapping this inherited method. That also reveals agents with another version of
  // the API.
  return hasGlobalProvider || Object.hasOwn(Server.prototype, 'emit');
}
