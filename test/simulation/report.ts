import { describeFault } from './faults.js';
import { recoversLate, type Served } from './recovery.js';
import type { Schedule } from './schedule.js';
import { countIsolations, type Counts, type SimulationResult, SLOW_MS, wrongAnswers } from './simulation.js';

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
  const broken = listBrokenRules(kask, plain);
  const rules = broken.length > 0 ? `has broken a rule: ${broken.join('; ')}` : 'has kept all rules';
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

const seconds = (ms: number) => (ms === Infinity ? 'never' : (ms / 1_000).toFixed(ms < 9_995 ? 2 : 0));
const percent = ({ sent, served }: Served['views']) => (sent > 0 ? ((100 * served) / sent).toFixed(1) : '-');

/**
 * The columns of the table on recovery:
 * - recovery: the time from the end of the cause to the last failed read or write.
 * - views to writes: the share that is served during the flood, or in the whole run if it has none.
 * - deletes, dropped: the deletes that the processes have received, and those that miss a datacenter.
 * - statements: DELETE statements for each delete.
 * - p50, p99: the time until a delete has reached a local quorum, if it came before the last fault ended.
 * - later: the same p99 for the deletes that came afterwards.
 * - backlog: how long after the last fault the earlier deletes are still being sent.
 * - isolated: how often a process has entered that state.
 */
const RECOVERY_COLUMNS: Record<string, (result: SimulationResult) => string | number> = {
  'recovery s': ({ recoveryMs }) => seconds(recoveryMs),
  'views %': ({ served }) => percent(served.views),
  'edits %': ({ served }) => percent(served.edits),
  'reads %': ({ served }) => percent(served.reads),
  'writes %': ({ served }) => percent(served.writes),
  deletes: ({ deletes }) => deletes.received,
  dropped: ({ deletes }) => deletes.dropped,
  statements: ({ deletes }) => (deletes.statements / (deletes.received || 1)).toFixed(2),
  'p50 s': ({ deletes }) => seconds(deletes.localMs.p50),
  'p99 s': ({ deletes }) => seconds(deletes.localMs.p99),
  'later s': ({ deletes }) => seconds(deletes.laterLocalMs.p99),
  'backlog s': ({ deletes }) => seconds(deletes.backlogMs),
  isolated: countIsolations,
};
const RECOVERY_TITLE_WIDTH = 18;
export const RECOVERY_HEADER = [''.padEnd(RECOVERY_TITLE_WIDTH), ...Object.keys(RECOVERY_COLUMNS)].join('  ');

/** Returns two rows for the table under RECOVERY_HEADER. */
export function describeRecovery(title: string, kask: SimulationResult, plain: SimulationResult): string {
  const row = (name: string, result: SimulationResult) =>
    [
      name.padEnd(RECOVERY_TITLE_WIDTH),
      ...Object.entries(RECOVERY_COLUMNS).map(([column, format]) =>
        `${format(result)}`.padStart(column.length),
      ),
    ].join('  ');
  return `${row(title, kask)}\n${row('  plain client', plain)}`;
}

/** Returns the rules that Kask has broken, including the one that depends on the plain client. */
export function listBrokenRules(kask: SimulationResult, plain: SimulationResult): string[] {
  const late = `recovery took ${seconds(kask.recoveryMs)} s, against ${seconds(plain.recoveryMs)} s`;
  return [...kask.violations, ...(recoversLate(kask, plain) ? [late] : [])];
}
