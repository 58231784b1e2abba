import { parseTraceContext } from './trace-context.js';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const SPAN = '00f067aa0ba902b7';

describe('parseTraceContext', () => {
  it.each([
    [`00-${TRACE}-${SPAN}-01`, true],
    [`00-${TRACE}-${SPAN}-00`, false],
    // The other flags have other meanings.
    [`00-${TRACE}-${SPAN}-03`, true],
    [`00-${TRACE}-${SPAN}-02`, false],
    // Later versions may append fields.
    [`cc-${TRACE}-${SPAN}-01`, true],
    [`cc-${TRACE}-${SPAN}-01-more`, true],
  ])('accepts %s', (traceparent, isSampled) => {
    const expected = { traceId: TRACE, spanId: SPAN, isSampled, state: undefined };
    expect(parseTraceContext({ traceparent })).toEqual(expected);
  });

  it.each([
    '',
    TRACE,
    `ff-${TRACE}-${SPAN}-01`,
    `00-${'0'.repeat(32)}-${SPAN}-01`,
    `00-${TRACE}-${'0'.repeat(16)}-01`,
    `00-${TRACE.toUpperCase()}-${SPAN}-01`,
    `00-${TRACE}-${SPAN}-1`,
    `00-${TRACE}-${SPAN}-01-more`,
    `cc-${TRACE}-${SPAN}-01more`,
    // Node.js joins two headers in this way.
    `00-${TRACE}-${SPAN}-01, 00-${TRACE}-${SPAN}-01`,
  ])('ignores %j', (traceparent) => {
    expect(parseTraceContext({ traceparent })).toBeUndefined();
  });

  it('includes a state of up to 512 characters', () => {
    const traceparent = `00-${TRACE}-${SPAN}-01`;
    expect(parseTraceContext({ traceparent, tracestate: 'a=1,b=2' })?.state).toBe('a=1,b=2');
    expect(parseTraceContext({ traceparent, tracestate: `a=${'1'.repeat(511)}` })?.state).toBeUndefined();
  });
});
