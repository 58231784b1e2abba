// The Grafana dashboard. `npm run docs` writes it to charts/kask/files/dashboard.json.
import {
  type Dashboard,
  DashboardBuilder,
  DashboardCursorSync,
  DatasourceVariableBuilder,
  QueryVariableBuilder,
  RowBuilder,
  VariableRefresh,
} from '@grafana/grafana-foundation-sdk/dashboard';
import { DETAILS } from './details.js';
import { FIRST_SCREEN } from './first-screen.js';
import { DATASOURCE, runbook } from './panels.js';

export function dashboard(): Dashboard {
  const builder = new DashboardBuilder('Kask')
    .uid('kask')
    .description('Session storage: whether users are hurt, where, and why.')
    .tags(['kask'])
    .tooltip(DashboardCursorSync.Crosshair)
    .timezone('utc')
    .refresh('30s')
    .time({ from: 'now-1h', to: 'now' })
    .variables([
      new DatasourceVariableBuilder('datasource').label('Data source').type('prometheus'),
      variable('job', 'kask_build_info, job').label('Job'),
      variable('namespace', 'kask_build_info{job="$job"}, kubernetes_namespace').label(
        'Kubernetes namespace',
      ),
    ]);
  let id = 0;
  for (const [title, panels] of Object.entries(FIRST_SCREEN)) {
    builder.withRow(new RowBuilder(title).id(++id));
    for (const panel of panels) builder.withPanel(panel.id(++id));
  }
  for (const [title, panels] of Object.entries(DETAILS)) {
    const row = new RowBuilder(title).id(++id).collapsed(true);
    for (const panel of panels) row.withPanel(panel.id(++id));
    builder.withRow(row);
  }
  // The builder's default placement hides the link in a menu.
  return {
    ...builder.build(),
    links: [{ ...runbook('Runbook', 'find-the-cause').icon('doc').build(), placement: undefined }],
  };
}

function variable(name: string, labelValues: string): QueryVariableBuilder {
  return new QueryVariableBuilder(name)
    .datasource(DATASOURCE)
    .query(`label_values(${labelValues})`)
    .refresh(VariableRefresh.OnTimeRangeChanged);
}
