import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { metricsIn, undocumentedMetrics } from '../../test/harness/monitoring/documented-metrics.js';
import { REPOSITORY } from '../../test/harness/repository.js';

interface Objective {
  name: string;
  objective: number;
  sli: { events: Record<string, string> };
}

interface Rule {
  alert?: string;
  record?: string;
  expr: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
}

const read = (file: string): string => readFileSync(path.join(REPOSITORY, file), 'utf8');
const { groups } = parse(read('charts/kask/files/rules.yml')) as { groups: { rules: Rule[] }[] };
const rules = groups.flatMap((group) => group.rules);
const alerts = rules.flatMap((rule) => (rule.alert ? [[rule.alert, rule] as const] : []));
const headings = [...read('docs/run/runbook.md').matchAll(/^#+ (Kask\w+)$/gm)].map(([, name]) => name);

it.each(alerts)('%s has annotations', (name, { labels, annotations }) => {
  const severity = /^(page|ticket|{{ if [^}]+ }}ticket{{ else }}page{{ end }})$/;
  expect(labels).toEqual({ severity: expect.stringMatching(severity) as string });
  expect(annotations).toEqual({
    summary: expect.any(String) as string,
    description: expect.any(String) as string,
    runbook_url: `docs/run/runbook.md#${name.toLowerCase()}`,
    dashboard: expect.stringMatching(/^\/d\/kask/) as string,
  });
});

it('there are at most 20 alerts (ADR 0027)', () => {
  expect(alerts.length).toBeLessThanOrEqual(20);
});

it('the runbook has a heading for each alert, and none without an alert', () => {
  expect(headings.sort()).toEqual(alerts.map(([name]) => name).sort());
});

it.each([
  ['KaskDatacenterLost', 'a-lost-datacenter'],
  ['KaskLogoutsAtRisk', 'a-lost-datacenter'],
  ['KaskGone', 'a-lost-datacenter'],
  ['KaskNodeUnhealthy', 'a-lost-node'],
])('the runbook leads from %s to the procedure %s first', (name, anchor) => {
  const [, entry = ''] = read('docs/run/runbook.md').split(`### ${name}\n`);
  expect(/\(backup-and-restore\.md#(.*?)\)/.exec(entry.split('\n##')[0]!)?.[1]).toBe(anchor);
});

const recorded = rules.flatMap(({ record }) => record ?? []);

it('all rules use documented metrics', () => {
  expect(rules.flatMap(({ expr }) => undocumentedMetrics(expr, recorded))).toEqual([]);
});

it('every metric has the selector of the targets', () => {
  const withoutSelected = rules.map(({ expr }) => expr.replaceAll(/[\w:]+{job="kask"/g, ''));
  expect(withoutSelected.flatMap(metricsIn)).toEqual([]);
});

it.each([
  ['requests', 'KaskErrorBudgetBurns', ''],
  ['reads', 'KaskReadBudgetBurnsFast', '6 * '],
])('Sloth has the same objective for %s as %s', (slo, alert, burnRate) => {
  const { slos } = parse(read('charts/kask/files/slos.yml')) as { slos: Objective[] };
  const { objective = NaN, sli } = slos.find(({ name }) => name === slo) ?? {};
  const budget = Number((1 - objective / 100).toFixed(6));
  expect(new Map(alerts).get(alert)?.expr).toContain(`> ${burnRate}${budget}\n`);
  for (const query of Object.values(sli?.events ?? {})) expect(recorded).toContain(metricsIn(query)[0]);
});
