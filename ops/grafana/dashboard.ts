// The Grafana dashboard. `npm run docs` writes it to charts/kask/files/dashboard.json.
import {
  type Dashboard,
  DashboardBuilder,
  DashboardCursorSync,
  DatasourceVariableBuilder,
  QueryVariableBuilder,
  RowBuilder,
  TextBoxVariableBuilder,
  VariableRefresh,
} from '@grafana/grafana-foundation-sdk/dashboard';
import { DATASOURCE, DEPLOYMENT, runbook } from './panels.js';
import { SERVICE_ROWS } from './service-rows.js';
import { STORAGE_ROWS } from './storage-rows.js';

export function dashboard(): Dashboard {
  const builder = new DashboardBuilder('Kask')
    .uid('kask')
    .description('Session storage: traffic, latency, saturation, Cassandra and stored data.')
    .tags(['kask'])
    .tooltip(DashboardCursorSync.Crosshair)
    .timezone('utc')
    .refresh('30s')
    .time({ from: 'now-3h', to: 'now' })
    .variables([
      new DatasourceVariableBuilder('datasource').label('Data source').type('prometheus'),
      oneOf('job', 'kask_build_info, job').label('Job'),
      oneOf('namespace', 'kask_build_info{job="$job"}, kubernetes_namespace').label('Kubernetes namespace'),
      anyOf('datacenter', 'kask_build_info{job="$job", kubernetes_namespace="$namespace"}, datacenter').label(
        'Datacenter',
      ),
      anyOf('instance', `kask_build_info{${DEPLOYMENT}}, instance`).label('Process'),
      new TextBoxVariableBuilder('runbook').label('Runbook').defaultValue('/docs/run/runbook.md'),
    ]);
  let id = 0;
  for (const [title, panels] of Object.entries({ ...SERVICE_ROWS, ...STORAGE_ROWS })) {
    builder.withRow(new RowBuilder(title).id(++id));
    for (const panel of panels) builder.withPanel(panel.id(++id));
  }
  // The builder's default placement hides the link in a menu.
  return { ...builder.build(), links: [{ ...runbook('Runbook').icon('doc').build(), placement: undefined }] };
}

function oneOf(name: string, labelValues: string): QueryVariableBuilder {
  return new QueryVariableBuilder(name)
    .datasource(DATASOURCE)
    .query(`label_values(${labelValues})`)
    .refresh(VariableRefresh.OnTimeRangeChanged);
}

function anyOf(name: string, labelValues: string): QueryVariableBuilder {
  return oneOf(name, labelValues)
    .multi(true)
    .includeAll(true)
    .allValue('.*')
    .current({ text: 'All', value: '$__all' });
}
