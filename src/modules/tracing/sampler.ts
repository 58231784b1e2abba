import { getNumberFromEnv, getStringFromEnv } from '@opentelemetry/core';
import {
  AlwaysOffSampler,
  AlwaysOnSampler,
  ParentBasedSampler,
  type Sampler,
  TraceIdRatioBasedSampler,
} from '@opentelemetry/sdk-trace';
import type { Logger } from 'pino';

const DEFAULT_RATIO = 0.01;
const PARENT_BASED = 'parentbased_';

/**
 * Returns the sampler for `tracing.sample_ratio`, or without that setting the one in `OTEL_TRACES_SAMPLER`.
 * Logs a value of the variables that it cannot use, and then takes the default ratio.
 */
export function createSampler(ratio: number | undefined, logger: Pick<Logger, 'warn'>): Sampler {
  const name = getStringFromEnv('OTEL_TRACES_SAMPLER')?.trim().toLowerCase();
  if (ratio === undefined && name !== undefined) {
    const isParentBased = name.startsWith(PARENT_BASED);
    const root = rootSampler(isParentBased ? name.slice(PARENT_BASED.length) : name);
    if (typeof root !== 'string') return isParentBased ? new ParentBasedSampler({ root }) : root;
    logger.warn(`${root}; the sample ratio is ${DEFAULT_RATIO}`);
  }
  return new ParentBasedSampler({ root: new TraceIdRatioBasedSampler(ratio ?? DEFAULT_RATIO) });
}

/** Returns the sampler with a name of the OpenTelemetry specification, or the reason why there is none. */
function rootSampler(name: string): Sampler | string {
  if (name === 'always_on') return new AlwaysOnSampler();
  if (name === 'always_off') return new AlwaysOffSampler();
  if (name !== 'traceidratio')
    return `OTEL_TRACES_SAMPLER is not always_on, always_off or traceidratio, with or without ${PARENT_BASED}`;
  const variable = 'OTEL_TRACES_SAMPLER_ARG';
  const ratio = getStringFromEnv(variable) === undefined ? 1 : (getNumberFromEnv(variable) ?? NaN);
  if (ratio >= 0 && ratio <= 1) return new TraceIdRatioBasedSampler(ratio);
  return `${variable} is not a number from 0 to 1`;
}
