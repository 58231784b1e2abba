import { createSampler } from './sampler.js';

afterEach(() => jest.restoreAllMocks());

function choose(name?: string, argument?: string, ratio?: number) {
  jest.replaceProperty(process, 'env', { OTEL_TRACES_SAMPLER: name, OTEL_TRACES_SAMPLER_ARG: argument });
  const warn = jest.fn();
  // The samplers for a parent follow the first comma.
  const [sampler] = createSampler(ratio, { warn }).toString().split(',');
  return { sampler, warnings: warn.mock.calls.flat() };
}
const DEFAULT = 'ParentBased{root=TraceIdRatioBased{0.01}';

it.each([
  [undefined, undefined, DEFAULT],
  ['', '0.5', DEFAULT],
  ['always_on', undefined, 'AlwaysOnSampler'],
  [' Always_Off ', undefined, 'AlwaysOffSampler'],
  ['traceidratio', '0.25', 'TraceIdRatioBased{0.25}'],
  ['traceidratio', '0', 'TraceIdRatioBased{0}'],
  ['traceidratio', undefined, 'TraceIdRatioBased{1}'],
  ['parentbased_always_on', undefined, 'ParentBased{root=AlwaysOnSampler'],
  ['parentbased_always_off', undefined, 'ParentBased{root=AlwaysOffSampler'],
  ['parentbased_traceidratio', '0.5', 'ParentBased{root=TraceIdRatioBased{0.5}'],
])('follows the sampler %j with the argument %j', (name, argument, sampler) => {
  expect(choose(name, argument)).toEqual({ sampler, warnings: [] });
});

it.each([
  ['jaeger_remote', undefined, 'OTEL_TRACES_SAMPLER is not'],
  ['parentbased_', undefined, 'OTEL_TRACES_SAMPLER is not'],
  ['traceidratio', '5%', 'OTEL_TRACES_SAMPLER_ARG is not'],
  ['traceidratio', '5', 'OTEL_TRACES_SAMPLER_ARG is not'],
  ['parentbased_traceidratio', '-1', 'OTEL_TRACES_SAMPLER_ARG is not'],
])('warns of the sampler %j with the argument %j, and does not trace everything', (name, argument, cause) => {
  expect(choose(name, argument)).toEqual({ sampler: DEFAULT, warnings: [expect.stringContaining(cause)] });
});

it('prefers the setting to the variables', () => {
  expect(choose('unknown', undefined, 0)).toEqual({
    sampler: 'ParentBased{root=TraceIdRatioBased{0}',
    warnings: [],
  });
});
