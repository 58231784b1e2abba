import { tally } from '../harness/monitoring/metrics.js';
import { type Sample, WRONG_ANSWER } from './load.js';

/** The session is deleted in one datacenter, but only 204 means that it is in both. */
export const PENDING_DELETE = /^DELETE 202 delete_pending$/;

/** Prints a line with the name of the running scenario. */
export function print(line: string): void {
  const [, name] = /\(([\w-]+)\)$/.exec(expect.getState().currentTestName ?? '') ?? [];
  process.stdout.write(`${name}: ${line}\n`);
}

/** Prints what the clients were answered. Latencies depend on the machine, so no scenario checks them. */
export function printSamples(label: string, samples: readonly Sample[]): void {
  const failures = samples.flatMap(({ failure }) => failure ?? []);
  const count = (pattern: RegExp): number => failures.filter((failure) => pattern.test(failure)).length;
  const [wrong, logouts, pending] = [count(WRONG_ANSWER), count(/^DELETE/), count(PENDING_DELETE)];
  const durations = samples.map(({ durationMs }) => durationMs).sort((a, b) => a - b);
  const percentile = (percent: number) =>
    (durations[Math.ceil((percent / 100) * durations.length) - 1] ?? 0).toFixed(0);
  print(
    `${label}: ${samples.length} requests, ${failures.length - wrong - logouts} failed reads and writes, ${wrong} wrong; ` +
      `logouts: ${logouts - pending} failed, ${pending} pending; ` +
      `p50 ${percentile(50)} ms, p99 ${percentile(99)} ms, slowest ${percentile(100)} ms ${JSON.stringify(tally(failures))}`,
  );
}
