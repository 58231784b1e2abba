import { readFileSync } from 'node:fs';
import path from 'node:path';
import { FIRST_ROW, OPEN_PANELS, PANELS } from '../../test/harness/monitoring/dashboard.js';
import { undocumentedMetrics } from '../../test/harness/monitoring/documented-metrics.js';
import { REPOSITORY } from '../../test/harness/repository.js';

/** 900 pixels, without Grafana's menus, in units of its grid. */
const SCREEN_HEIGHT = 20;

const runbook = readFileSync(path.join(REPOSITORY, 'docs/run/runbook.md'), 'utf8');
const anchors = [...runbook.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
  heading.toLowerCase().replaceAll(' ', '-'),
);

it('the panels of the dashboard have unique ids', () => {
  expect(new Set(PANELS.map(({ id }) => id)).size).toBe(PANELS.length);
});

it('the open panels fit one screen', () => {
  expect(OPEN_PANELS.length).toBeLessThanOrEqual(20);
  expect(Math.max(...OPEN_PANELS.map(({ gridPos: { y, h } }) => y + h))).toBeLessThanOrEqual(SCREEN_HEIGHT);
});

it('the runbook uses every panel, and names no other', () => {
  const prose = runbook.replaceAll(/```.*?```|`.*?`/gs, '');
  const named = [...prose.matchAll(/"([A-Z][^"]*)"/g)].map(([, title]) => title);
  expect(new Set(named)).toEqual(new Set(PANELS.map(({ title }) => title)));
});

it('the runbook explains every state of the storage', () => {
  const [states] = FIRST_ROW.find(({ title }) => title === 'Storage')!.fieldConfig.defaults.mappings!;
  for (const { text } of Object.values(states.options)) expect(runbook).toContain(`\`${text}\``);
});

// Without a maximum, Grafana gives a share that stays 0 an axis up to 10000 %.
it('every graph of a share has an axis of at most 100 %', () => {
  for (const { type, fieldConfig } of PANELS)
    if (type === 'timeseries' && fieldConfig.defaults.unit === 'percentunit')
      expect(fieldConfig.defaults.custom?.axisSoftMax).toBeLessThanOrEqual(1);
});

it.each(PANELS)('the panel $title has a description, a unit, documented metrics and valid links', (panel) => {
  expect(panel.description).toBeTruthy();
  expect(panel.fieldConfig.defaults.unit).toBeDefined();
  expect(panel.datasource).toEqual({ type: 'prometheus', uid: '${datasource}' });
  expect(panel.targets).not.toEqual([]);
  for (const { expr } of panel.targets) {
    expect(undocumentedMetrics(expr, [])).toEqual([]);
    expect(expr).toContain('job="$job", kubernetes_namespace="$namespace"');
  }
  for (const { url } of panel.links ?? [])
    expect(anchors.map((anchor) => `docs/run/runbook.md#${anchor}`)).toContain(url);
});

it('does not add up the pending deletes, which every process counts', () => {
  const { targets } = PANELS.find(({ title }) => title === 'Pending logouts')!;
  expect(targets[0]!.expr).toContain('max by (datacenter) (kask_pending_deletes{');
});

// For other queries, Grafana shows the last value of the time range, however old it is.
it.each(FIRST_ROW)('the panel $title asks for the present', ({ targets }) => {
  expect(targets).toMatchObject([{ instant: true }]);
});
