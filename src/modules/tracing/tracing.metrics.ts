import { makeCounterProvider } from '@willsoto/nestjs-prometheus';

export const tracingMetrics = [
  makeCounterProvider({ name: 'kask_spans_dropped_total', help: 'Spans that could not be exported' }),
];
