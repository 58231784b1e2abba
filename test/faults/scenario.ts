import { setTimeout as sleep } from 'node:timers/promises';
import { tally } from '../harness/monitoring/metrics.js';
import { type Datacenter, DATACENTERS } from './load.js';
import { print } from './report.js';
import { forAll, type Testbed } from './testbed.js';
import { Users } from './users.js';

export interface Scenario {
  /** Runs only this scenario: `npm run faults -- -t NAME`. */
  name: string;
  title: string;
  run(testbed: Testbed): Promise<void>;
}

/** Prints an event with the seconds since the first counted request. */
export type Note = (event: string) => void;

interface Expectations {
  /** The datacenters that have users, with the failures and pending deletes that these may see. */
  allowed: Partial<Record<Datacenter, RegExp>>;
  /** Whether a fallback of the service in eqiad is a violation. */
  staysLocal?: boolean;
}

const HEALTHY_MS = 5_000;
const QUIET_MS = 5_000;

/**
 * Sends requests before, during and after a fault, which resolves when its cause is gone. Checks the answers,
 * and then that the latest values and the logouts are kept.
 *
 * A fault that needs nodes with all earlier writes calls `catchUp`. Waiting is not enough, because Cassandra
 * can deliver hints more than 20 seconds after a node is back.
 */
export async function underLoad(
  testbed: Testbed,
  { allowed, staysLocal }: Expectations,
  fault: (note: Note, catchUp: () => Promise<void>) => Promise<void>,
): Promise<void> {
  const datacenters = DATACENTERS.filter((name) => allowed[name]);
  const everybody = await Promise.all(datacenters.map((name) => Users.logIn(testbed, name)));
  await forAll(everybody, (users) => users.settle());

  const startedAt = Date.now();
  const note = (event: string, at = Date.now()) =>
    print(`${((at - startedAt) / 1_000).toFixed(1)} s: ${event}`);
  const catchUp = async () => {
    await testbed.untilNodesServe();
    await testbed.repairReplicas(everybody.flatMap((users) => users.sessions));
    note('replicas repaired');
  };
  const events = (async () => {
    await sleep(HEALTHY_MS);
    await fault(note, catchUp);
    await untilQuiet(everybody);
    note('end');
  })();
  await forAll(everybody, async (users) => void (await users.during(() => events, users.datacenter)));

  const log = testbed.services.eqiad.problemsSince(startedAt);
  for (const { state, time } of log)
    if (typeof state === 'string') note(`Kask in eqiad is ${state}`, Date.parse(String(time)));
  const violations = everybody.flatMap(({ datacenter, load }) =>
    load.samples
      .flatMap(({ failure }) => failure ?? [])
      .filter((failure) => !allowed[datacenter]!.test(failure))
      .map((failure) => `${datacenter}: ${failure}`),
  );
  if (staysLocal && log.some(({ state }) => state === 'remote')) violations.push('eqiad: fallback');
  if (violations.length > 0) printProblems(testbed, startedAt);
  expect(tally(violations)).toEqual({});
  for (const users of everybody) {
    await users.untilDeletedEverywhere();
    await users.load.expectLatestValues();
  }
}

/** Resolves after some seconds without a failure. The test times out if the service does not recover. */
async function untilQuiet(everybody: readonly Users[]): Promise<void> {
  const started = performance.now();
  const lastFailures = (): number[] =>
    everybody.map(({ load }) => load.samples.findLast(({ failure }) => failure !== undefined)?.at ?? 0);
  while (performance.now() < Math.max(started, ...lastFailures()) + QUIET_MS) await sleep(200);
}

function printProblems({ pools }: Testbed, since: number): void {
  const log = pools.flatMap((pool) => pool.problemsSince(since)).map((line) => JSON.stringify(line));
  const isRequest = (line: string): boolean => /session request|lines suppressed/.test(line);
  const lines = [...log.filter((line) => !isRequest(line)).slice(-30), ...log.filter(isRequest).slice(-10)];
  process.stdout.write(`${lines.join('\n')}\n`);
}
