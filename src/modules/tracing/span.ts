import { randomFillSync } from 'node:crypto';

/** Values of `SpanKind` in OTLP. */
export const SERVER = 2;
export const CLIENT = 3;

/** Must not contain a session key. */
export type Attributes = Record<string, string | number | undefined>;

export interface SpanEvent {
  name: string;
  at: number;
  attributes: Attributes;
}

/** The common properties of all spans of a request. */
export interface Trace {
  id: string;
  /** The `tracestate` header of the caller. */
  state: string | undefined;
  /** The Unix time at which `performance.now()` was 0, in milliseconds. */
  epochMs: number;
}

/** An operation in a trace. Times are of `performance.now()`. */
export class Span {
  readonly id = randomHex(8);
  readonly events: SpanEvent[] = [];
  name = '';
  startedAt = performance.now();
  endedAt = NaN;
  /** The type of the error, if the operation failed. */
  error: string | undefined;
  /** Assign a single object literal: adding keys one by one takes several times as long. */
  attributes: Attributes = {};

  constructor(
    readonly trace: Trace,
    readonly kind: typeof SERVER | typeof CLIENT,
    readonly parentId: string | undefined,
  ) {}

  addEvent(name: string, attributes: Attributes): void {
    this.events.push({ name, at: performance.now(), attributes });
  }
}

/** Each call of the random generator costs several microseconds, so one call fills a buffer for many ids. */
const random = Buffer.alloc(4_096);
let used = random.length;

export function randomHex(bytes: number): string {
  if (used + bytes > random.length) {
    randomFillSync(random);
    used = 0;
  }
  return random.toString('hex', used, (used += bytes));
}
