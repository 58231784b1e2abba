import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { ALERT_NAMES, INHIBIT_RULES, RULES } from '../../test/harness/monitoring/alerts.js';
import { metricsIn, undocumentedMetrics } from '../../test/harness/monitoring/documented-metrics.js';
import { REPOSITORY } from '../../test/harness/repository.js';

const read = (file: string): string => readFileSync(path.join(REPOSITORY, file), 'utf8');
const runbook = read('docs/run/runbook.md');
const alerts = new Map(RULES.flatMap((rule) => (rule.alert ? [[rule.alert, rule] as const] : [])));
const recorded = RULES.flatMap(({ record }) => record ?? []);

/** Returns the alerts that the matchers of an inhibition rule name. */
const namedBy = (matchers: string[]): string[] => matchers.join().match(/Kask\w+/g) ?? [];

it.each([...alerts])('%s has a severity and annotations', (name, { labels, annotations }) => {
  expect(labels?.severity).toMatch(/^(page|ticket)$/);
  expect(annotations).toEqual({
    summary: expect.any(String) as string,
    description: expect.any(String) as string,
    runbook_url: `docs/run/runbook.md#${name.toLowerCase()}`,
    dashboard: expect.stringMatching(/^\/d\/kask/) as string,
  });
});

// A client takes the 404 of a wrong path for an absent session, and logs its user out.
it('KaskWrongPaths is a page', () => {
  expect(alerts.get('KaskWrongPaths')?.labels?.severity).toBe('page');
});

it('no rule has more than eight lines (ADR 0031)', () => {
  expect(RULES.filter(({ expr }) => expr.trim().split('\n').length > 8)).toEqual([]);
});

it('no rule reads ALERTS, and no recording rule reads a recorded series (ADR 0031)', () => {
  expect(RULES.filter(({ expr }) => expr.includes('ALERTS'))).toEqual([]);
  expect(RULES.filter(({ record, expr }) => record && recorded.some((name) => expr.includes(name)))).toEqual(
    [],
  );
});

it('the runbook has a heading for each alert, and none without an alert', () => {
  const headings = [...runbook.matchAll(/^#+ (Kask\w+)$/gm)].map(([, name]) => name);
  expect(headings.sort()).toEqual(ALERT_NAMES.toSorted());
});

// Sibling alerts have their headings directly below each other, and share the text below the last one.
it.each(ALERT_NAMES)('the heading of %s leads to an entry', (name) => {
  expect(runbook).toMatch(new RegExp(`^### ${name}\\n\\n(?:### Kask\\w+\\n\\n)*[^#\\s]`, 'm'));
});

it('all rules use documented metrics', () => {
  expect(RULES.flatMap(({ expr }) => undocumentedMetrics(expr, recorded))).toEqual([]);
});

it('every metric has the selector of the targets', () => {
  const withoutSelected = RULES.map(({ expr }) => expr.replaceAll(/[\w:]+{job="kask"/g, ''));
  expect(withoutSelected.flatMap(metricsIn)).toEqual([]);
});

it.each(INHIBIT_RULES)(
  'the inhibition by $source_matchers.0 names only alerts, stays in one deployment, and has a page as the source of a page',
  ({ source_matchers, target_matchers, equal }) => {
    const severities = (matchers: string[]) =>
      namedBy(matchers).map((name) => alerts.get(name)?.labels?.severity);
    expect(ALERT_NAMES).toEqual(expect.arrayContaining(namedBy([...source_matchers, ...target_matchers])));
    expect(equal).toEqual(expect.arrayContaining(['job', 'kubernetes_namespace']));
    if (severities(target_matchers).includes('page'))
      expect(severities(source_matchers)).not.toContain('ticket');
  },
);

it('Sloth has the same objective for requests as KaskErrorBudgetBurns', () => {
  const { slos } = parse(read('charts/kask/files/slos.yml')) as {
    slos: { objective: number; sli: { events: Record<string, string> } }[];
  };
  const { objective, sli } = slos[0]!;
  const ratio = `${sli.events.error_query}\n/ ${sli.events.total_query}`.replaceAll('{{.window}}', '6h');
  const budget = Number((1 - objective / 100).toFixed(6));
  expect(alerts.get('KaskErrorBudgetBurns')?.expr).toBe(`${ratio}\n> ${budget}\n`);
});
