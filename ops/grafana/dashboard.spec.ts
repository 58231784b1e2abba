import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { undocumentedMetrics } from '../../test/harness/monitoring/documented-metrics.js';
import { REPOSITORY } from '../../test/harness/repository.js';

interface Panel {
  id: number;
  type: string;
  title: string;
  description: string;
  datasource: object;
  targets?: { expr: string }[];
  links?: { url: string }[];
  fieldConfig?: { defaults: { unit?: string; thresholds?: object } };
  options?: { colorMode?: string };
}

const read = (file: string): string => readFileSync(path.join(REPOSITORY, file), 'utf8');
const { panels } = JSON.parse(read('charts/kask/files/dashboard.json')) as { panels: Panel[] };
const { groups } = parse(read('charts/kask/files/rules.yml')) as {
  groups: { rules: { alert?: string; record?: string }[] }[];
};
const recorded = groups.flatMap(({ rules }) => rules.flatMap(({ record }) => record ?? []));
const alerts = groups.flatMap(({ rules }) => rules.flatMap(({ alert }) => alert ?? []));

it('the panels of the dashboard have unique ids', () => {
  expect(new Set(panels.map(({ id }) => id)).size).toBe(panels.length);
});

const graphs = panels.filter(({ type }) => type !== 'row').map((panel) => [panel.title, panel] as const);

it('shows operators that the local nodes are behind, which no alert does', () => {
  expect(JSON.stringify(graphs)).toContain('kask_cassandra_second_reads_total');
});

it.each(graphs)(
  'the panel "%s" has a description, a unit, documented metrics and a link to an alert in the runbook',
  (_, panel) => {
    expect(panel.description).toBeTruthy();
    expect(panel.fieldConfig?.defaults.unit).toBeDefined();
    expect(panel.datasource).toEqual({ type: 'prometheus', uid: '${datasource}' });
    expect(panel.targets).not.toEqual([]);
    for (const { expr } of panel.targets ?? []) {
      expect(undocumentedMetrics(expr, recorded)).toEqual([]);
      expect(expr).toContain('job="$job", kubernetes_namespace="$namespace", datacenter=~"$datacenter"');
    }
    for (const { url } of panel.links ?? [])
      expect(alerts.map((name = '') => `\${runbook}#${name.toLowerCase()}`)).toContain(url);
  },
);

describe.each(graphs.filter(([, { type }]) => type === 'stat'))(
  'the stat panel "%s"',
  (_, { fieldConfig, options }) => {
    it('has a colour only if it has thresholds of its own', () => {
      expect(options?.colorMode).toBe(fieldConfig?.defaults.thresholds ? 'value' : 'none');
    });
  },
);
