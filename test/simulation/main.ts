import { parseArgs } from 'node:util';
import { CASES, RECOVERY_CASES } from './cases.js';
import { Kask } from './kask.js';
import { PlainClient } from './plain-client.js';
import { recoversLate } from './recovery.js';
import {
  describeCounts,
  describeFaults,
  describeLayout,
  describeTimeLine,
  describeConclusion,
  describeRecovery,
  listBrokenRules,
  RECOVERY_HEADER,
} from './report.js';
import { type Schedule, generateSchedule } from './schedule.js';
import { type Counts, noCounts, type SimulationResult, simulate, wrongAnswers } from './simulation.js';

const USAGE = `Usage: npm run simulate -- [SEEDS]

Runs schedules of faults for Kask and for a plain client. Exits with 1 if Kask breaks a rule, unless it only
recovers late. SEEDS is one of:

  1-100           a summary of these seeds (the default)
  310047          the time line of one seed
  calibration     the events that also run on real nodes
  recovery        floods, and other events from which it is hard to recover
  pause-then-cut  the time line of one event of those two lists`;
/** How many of the seeds in which Kask does worst the summary lists. */
const LISTED_SEEDS = 5;
const EVENTS: Record<string, Schedule> = { ...CASES, ...RECOVERY_CASES };

interface Comparison {
  readonly schedule: Schedule;
  readonly kask: SimulationResult;
  readonly plain: SimulationResult;
}

async function compare(schedule: Schedule): Promise<Comparison> {
  const [kask, plain] = [await simulate(schedule, Kask), await simulate(schedule, PlainClient)];
  if (kask.violations.length > 0) process.exitCode = 1;
  return { schedule, kask, plain };
}

async function printTimeLine(schedule: Schedule): Promise<void> {
  const { kask, plain } = await compare(schedule);
  console.log(
    [
      describeLayout(schedule),
      describeTimeLine(kask),
      describeCounts(kask, plain),
      `${RECOVERY_HEADER}\n${describeRecovery('Kask', kask, plain)}`,
      describeConclusion(kask, plain),
    ].join('\n\n'),
  );
}

async function printCalibration(): Promise<void> {
  const line = (name: string, ...cells: string[]) =>
    name.padEnd(26) + cells.map((cell) => cell.padStart(14)).join('');
  console.log(line('failed / wrong', 'Kask', 'plain client'));
  for (const [name, schedule] of Object.entries(CASES)) {
    const { kask, plain } = await compare(schedule);
    console.log(line(name, ...[kask, plain].map((result) => `${result.failed} / ${wrongAnswers(result)}`)));
  }
}

async function printRecovery(): Promise<void> {
  const broken: string[] = [];
  console.log(RECOVERY_HEADER);
  for (const [name, schedule] of Object.entries(RECOVERY_CASES)) {
    const { kask, plain } = await compare(schedule);
    console.log(describeRecovery(name, kask, plain));
    broken.push(...listBrokenRules(kask, plain).map((rule) => `${name}: ${rule}`));
  }
  console.log(`\n${broken.join('\n') || 'Kask has kept all rules.'}`);
}

async function printSummary(first: number, last: number): Promise<void> {
  const all: Comparison[] = [];
  for (let seed = first; seed <= last; seed++) {
    if (process.stderr.isTTY) process.stderr.write(`seed ${seed}\r`);
    const { schedule, kask, plain } = await compare(generateSchedule(seed));
    // The time lines of thousands of seeds would fill the memory.
    all.push({ schedule, kask: { ...kask, timeLine: [] }, plain: { ...plain, timeLine: [] } });
  }
  console.log(describeCounts(sum(all.map(({ kask }) => kask)), sum(all.map(({ plain }) => plain))));
  printWorst(all, 'wrong answers', wrongAnswers);
  printWorst(all, 'failed requests', ({ failed }) => failed);
  const broken = all.filter(({ kask }) => kask.violations.length > 0);
  console.log(`\nKask has broken a rule in ${broken.length} of ${all.length} schedules.`);
  for (const { schedule, kask, plain } of broken)
    console.log(`  seed ${schedule.seed}: ${listBrokenRules(kask, plain).join('; ')}`);
  const late = all.filter(({ kask, plain }) => kask.violations.length === 0 && recoversLate(kask, plain));
  console.log(`\nKask has only recovered late in ${late.length} of the other schedules.`);
  for (const { schedule, kask, plain } of late)
    console.log(
      `  seed ${schedule.seed}, ${listBrokenRules(kask, plain).join('; ')}: ${describeFaults(schedule)}`,
    );
}

function printWorst(all: readonly Comparison[], title: string, count: (counts: Counts) => number): void {
  const excess = ({ kask, plain }: Comparison) => count(kask) - count(plain);
  const worse = all.filter((each) => excess(each) > 0).sort((a, b) => excess(b) - excess(a));
  console.log(
    `\nKask has fewer ${title} in ${all.filter((each) => excess(each) < 0).length} schedules, and more in ${worse.length}.`,
  );
  for (const { schedule, kask, plain } of worse.slice(0, LISTED_SEEDS))
    console.log(
      `  seed ${schedule.seed}, ${count(kask)} against ${count(plain)}: ${describeFaults(schedule)}`,
    );
}

function sum(results: readonly Counts[]): Counts {
  const total = noCounts();
  for (const result of results)
    for (const name of Object.keys(total) as (keyof Counts)[]) total[name] += result[name];
  return total;
}

const { positionals, values } = parseArgs({ strict: false });
const [seeds = '1-100', ...others] = [...positionals, ...Object.keys(values).map((name) => `--${name}`)];
const [, first, last] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(seeds) ?? [];
const isKnown =
  Object.hasOwn(EVENTS, seeds) ||
  ['calibration', 'recovery'].includes(seeds) ||
  Number(first) <= Number(last ?? first);
if (!isKnown || others.length > 0) {
  console.error(USAGE);
  process.exitCode = seeds === '--help' ? 0 : 64;
} else if (last) await printSummary(Number(first), Number(last));
else if (seeds === 'calibration') await printCalibration();
else if (seeds === 'recovery') await printRecovery();
else await printTimeLine(first ? generateSchedule(Number(first)) : EVENTS[seeds]!);
