import { describeFault } from './faults.js';
import type { Schedule } from './schedule.js';
import { type Counts, type SimulationResult, SLOW_MS, wrongAnswers } from './simulation.js';

const ROWS: Record<keyof Counts, string> = {
  requests: 'reads and writes',
  failed: '  failed',
  absent: '  session absent',
  outdated: '  value outdated',
  alive: '  alive after a logout',
  undone: '  final logout undone',
  slow: `  ${SLOW_MS} ms or slower`,
  failedLogouts: 'failed logouts',
};
const WHY_SLOW = `Failed requests do not count as slow. Kask's slow ones wait in a surge, or ask another datacenter: in a fallback,
and to confirm reads after each start and outage. A run lasts until that has ended, so Kask gets more requests.`;
/**
 * The longest period whose equal bad answers share a line of the time line. Any other event ends it early.
 */
const SUMMED_MS = 5_000;
const BAD_ANSWER = /^\w+: (failed|absent|outdated|alive|undone)$/;

export function describeCounts(kask: Counts, plain: Counts): string {
  const line = (title: string, ...cells: string[]) =>
    title.padEnd(24) + cells.map((cell) => cell.padStart(14)).join('');
  const rows = (Object.keys(ROWS) as (keyof Counts)[]).map((name) =>
    line(ROWS[name], kask[name].toLocaleString('en'), plain[name].toLocaleString('en')),
  );
  return [line('', 'Kask', 'plain client'), ...rows, ...(kask.slow > plain.slow ? ['', WHY_SLOW] : [])].join(
    '\n',
  );
}

export function describeConclusion(kask: SimulationResult, plain: SimulationResult): string {
  const bad = (result: SimulationResult) => result.failed + wrongAnswers(result);
  const rules =
    kask.violations.length > 0 ? `has broken a rule: ${kask.violations.join('; ')}` : 'has kept all rules';
  return `Kask ${rules}. Failed or wrong answers: ${bad(kask)}, against ${bad(plain)} of the plain client.`;
}

export function describeFaults({ faults }: Schedule): string {
  return faults
    .map((fault) => `${describeFault(fault)} ${fault.at}–${+(fault.at + fault.lasts).toFixed(1)} s`)
    .join('; ');
}

export function describeLayout(schedule: Schedule): string {
  const { datacenters, nodesPerDatacenter, processes, perSecond, hintsPerSecond } = schedule;
  return (
    `${datacenters.join(', ')}, each with ${nodesPerDatacenter} nodes and ${processes} ${processes > 1 ? 'processes' : 'process'}. ` +
    `Requests a second: ${perSecond.join(', ')}. Hints a second between two nodes: ${hintsPerSecond}.`
  );
}

export function describeTimeLine({ timeLine }: SimulationResult): string {
  const lines: { at: number; text: string; count?: number }[] = [];
  for (const { at, text } of timeLine.toSorted((a, b) => a.at - b.at)) {
    const recent = lines.slice(lines.findLastIndex((line) => !line.count) + 1);
    const sum = recent.find((line) => line.text === text && at - line.at < SUMMED_MS);
    if (sum) sum.count!++;
    else lines.push({ at, text, count: BAD_ANSWER.test(text) ? 1 : undefined });
  }
  return lines
    .map(({ at, text, count }) => {
      const answers = count && `    ${text.replace(': ', `: ${count} `)}`;
      return `${(at / 1_000).toFixed(1).padStart(7)} s  ${answers ?? (/^[A-Z]/.test(text) ? text : `  ${text}`)}`;
    })
    .join('\n');
}
