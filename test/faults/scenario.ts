import { setTimeout as sleep } from 'node:timers/promises';
import { type Datacenter, DATACENTERS, type Sample, WRONG_ANSWER } from './load.js';
import type { Testbed } from './testbed.js';

/** A failure of Cassandra nodes or of the service while clients send requests. */
export interface Scenario {
  /** Runs only this scenario: `npm run faults -- -t NAME`. */
  name: string;
  title: string;
  prepare?(testbed: Testbed): Promise<void>;
  /** Causes the failure and resolves when it is complete. */
  fail(testbed: Testbed): Promise<void>;
  lastsMs?: number;
  /** Resolves when the cause is gone. */
  repair?(testbed: Testbed): Promise<void>;
  /** Checks what clients cannot see, after the recovery. */
  verify?(testbed: Testbed): Promise<void>;
  /** Whether a fallback of the service in eqiad is a violation. */
  staysLocal?: boolean;
  /** Failures and pending deletes that clients may see, by default those of an unavailable storage. */
  allowed?: Partial<Record<Datacenter, RegExp>>;
}

export const NO_FAILURE = /^$/;
/** The session is deleted in one datacenter, but only 204 means that it is in both. */
export const PENDING_DELETE = /^DELETE 202 delete_pending$/;
const STORAGE_UNAVAILABLE = /^\w+ (503 unavailable|504 timeout)$|^DELETE 202 delete_pending$/;

/** For the latency before the failure. */
const HEALTHY_MS = 5_000;
const QUIET_MS = 5_000;

/** Runs a scenario and checks what the clients were answered. Latencies depend on the machine, so they are only printed. */
export async function runScenario(scenario: Scenario, testbed: Testbed): Promise<void> {
  await testbed.untilHealthy();
  await scenario.prepare?.(testbed);
  testbed.samples.length = 0;
  const startedAt = Date.now();
  await sleep(HEALTHY_MS);
  const failed = performance.now();
  try {
    await scenario.fail(testbed);
    await sleep(scenario.lastsMs ?? 0);
  } finally {
    await scenario.repair?.(testbed);
  }
  const repaired = performance.now();
  await untilQuiet(testbed.samples);
  const violations = DATACENTERS.flatMap((datacenter) => {
    const own = testbed.samples.filter((sample) => sample.datacenter === datacenter);
    return violationsIn(own, { scenario, datacenter, failed, repaired });
  });
  if (scenario.staysLocal)
    violations.push(
      ...testbed.services.eqiad
        .problemsSince(startedAt)
        .filter((line) => line.includes('using a remote datacenter')),
    );
  if (violations.length > 0) {
    const log = testbed.pools.flatMap((pool) => pool.problemsSince(startedAt));
    const isRequest = (line: string): boolean => /session request|lines suppressed/.test(line);
    const lines = [...log.filter((line) => !isRequest(line)).slice(-30), ...log.filter(isRequest).slice(-10)];
    process.stdout.write(`${lines.join('\n')}\n`);
  }
  expect(violations).toEqual([]);
  await testbed.untilDeletedEverywhere();
  await scenario.verify?.(testbed);
}

/** Resolves after some seconds without a failure. The test times out if the service does not recover. */
async function untilQuiet(samples: readonly Sample[]): Promise<void> {
  const started = performance.now();
  const lastFailure = (): number => samples.findLast(({ failure }) => failure !== undefined)?.at ?? 0;
  while (performance.now() < Math.max(started, lastFailure()) + QUIET_MS) await sleep(200);
}

interface Circumstances {
  scenario: Scenario;
  datacenter: Datacenter;
  /** Start and end of the failure, by `performance.now()`. */
  failed: number;
  repaired: number;
}

function violationsIn(
  samples: Sample[],
  { scenario, datacenter, failed, repaired }: Circumstances,
): string[] {
  const { allowed = {} } = scenario;
  const failures = samples.filter(({ failure }) => failure !== undefined);
  const unexpected = failures.filter(
    ({ failure = '' }) => !(allowed[datacenter] ?? STORAGE_UNAVAILABLE).test(failure),
  );
  const slowestMs = samples.reduce((most, { durationMs }) => Math.max(most, durationMs), 0);
  const recoveryMs = Math.max(...failures.map(({ at, durationMs }) => at + durationMs)) - repaired;
  const [before, during] = [
    percentile(
      99,
      samples.filter(({ at }) => at < failed),
    ),
    percentile(
      99,
      samples.filter(({ at }) => at >= failed && at < repaired),
    ),
  ];
  process.stdout.write(
    `${scenario.name}, ${datacenter}: ${describeCounts(samples)}, ` +
      `p99 ${during.toFixed(0)} ms (before: ${before.toFixed(0)} ms), slowest ${slowestMs.toFixed(0)} ms, ` +
      `recovered after ${Math.max(0, recoveryMs).toFixed(0)} ms\n`,
  );
  return unexpected.map(
    ({ at, failure }) => `${new Date(performance.timeOrigin + at).toISOString()} ${datacenter}: ${failure}`,
  );
}

export function describeCounts(samples: readonly Sample[]): string {
  const failures = samples.flatMap(({ failure }) => failure ?? []);
  const pending = failures.filter((failure) => PENDING_DELETE.test(failure)).length;
  const wrong = failures.filter((failure) => WRONG_ANSWER.test(failure)).length;
  return `${samples.length} requests, ${failures.length - pending - wrong} failed, ${wrong} wrong, ${pending} pending logouts`;
}

/** Returns the latency that this percentage of the requests has not exceeded, in milliseconds. */
export function percentile(percent: number, samples: readonly Sample[]): number {
  const sorted = samples.map(({ durationMs }) => durationMs).sort((a, b) => a - b);
  return sorted[Math.ceil((percent / 100) * sorted.length) - 1] ?? 0;
}
