// The kinds of panels that the dashboard has.
import * as common from '@grafana/grafana-foundation-sdk/common';
import * as dashboard from '@grafana/grafana-foundation-sdk/dashboard';
import * as heatmaps from '@grafana/grafana-foundation-sdk/heatmap';
import { DataqueryBuilder, PromQueryFormat } from '@grafana/grafana-foundation-sdk/prometheus';
import * as stats from '@grafana/grafana-foundation-sdk/stat';
import * as tables from '@grafana/grafana-foundation-sdk/table';
import * as timeseries from '@grafana/grafana-foundation-sdk/timeseries';

export const DATASOURCE = { type: 'prometheus', uid: '${datasource}' };
export const DEPLOYMENT = 'job="$job", kubernetes_namespace="$namespace", datacenter=~"$datacenter"';

export type Panel =
  stats.PanelBuilder | timeseries.PanelBuilder | heatmaps.PanelBuilder | tables.PanelBuilder;

/** Yellow starts at `warning`, and red at `critical`. If `critical` is the lower one, low values are bad. */
type Limits = [warning: number, critical: number];

interface Options {
  description: string;
  unit: 'none' | 'percentunit' | 's' | 'dtdurations' | 'bytes' | 'Bps' | 'reqps' | 'ops' | 'cps';
  /** The panel links to this section of the runbook. */
  alert?: string;
}

/** The current value. A range query would keep showing the last value of a process that has died. */
export function stat(title: string, options: Options & { query: string; limits?: Limits }): Panel {
  const panel = described(new stats.PanelBuilder(), title, options)
    .span(3)
    .height(4)
    .withTarget(target(options.query).instant())
    .reduceOptions(new common.ReduceDataOptionsBuilder().calcs(['last']))
    .graphMode(common.BigValueGraphMode.None)
    // Grafana would show a missing value in the colour of the lowest values, which is usually green.
    .mappings([
      {
        type: dashboard.MappingType.SpecialValue,
        options: {
          match: dashboard.SpecialValueMatch.NullAndNan,
          result: { text: 'No data', color: 'text' },
        },
      },
    ]);
  // Without thresholds, Grafana would use its own: red from 80.
  return options.limits
    ? panel.thresholds(thresholds(options.limits))
    : panel.colorMode(common.BigValueColorMode.None);
}

/** Values over time. `series` has the query for each legend. */
export function graph(
  title: string,
  options: Options & { series: Record<string, string>; limits?: Limits },
): Panel {
  const panel = described(new timeseries.PanelBuilder(), title, options)
    .span(8)
    .height(8)
    .targets(
      Object.entries(options.series).map(([legend, query], i) =>
        target(query, i).legendFormat(legend).range(),
      ),
    )
    .axisSoftMin(0)
    .legend(new common.VizLegendOptionsBuilder().showLegend(true))
    .tooltip(
      new common.VizTooltipOptionsBuilder()
        .mode(common.TooltipDisplayMode.Multi)
        .sort(common.SortOrder.Descending),
    );
  if (!options.limits) return panel;
  return panel
    .thresholds(thresholds(options.limits))
    .thresholdsStyle(
      new common.GraphThresholdsStyleConfigBuilder().mode(common.GraphThresholdsStyleMode.Line),
    );
}

/** The buckets of a histogram over time. */
export function heatmap(title: string, options: Options & { query: string }): Panel {
  return described(new heatmaps.PanelBuilder(), title, options)
    .span(12)
    .height(9)
    .withTarget(target(options.query).format(PromQueryFormat.Heatmap).legendFormat('{{le}}').range())
    .yAxis(new heatmaps.YAxisConfigBuilder().unit(options.unit))
    .cellValues(new heatmaps.CellValuesBuilder().unit('reqps'))
    .tooltip(new heatmaps.HeatmapTooltipBuilder().mode(common.TooltipDisplayMode.Single).yHistogram(true));
}

/** The labels of the current series. */
export function table(title: string, options: Options & { query: string }): Panel {
  return described(new tables.PanelBuilder(), title, options)
    .span(16)
    .height(8)
    .withTarget(target(options.query).format(PromQueryFormat.Table).instant())
    .withTransformation({
      id: 'organize',
      options: { excludeByName: { Time: true, __name__: true, Value: true, job: true } },
    });
}

/** Drops the series whose process or datacenter is down. A rate outlasts its process by the length of its window. */
export function whileUp(label: 'instance' | 'datacenter', query: string): string {
  return `${query} and on (${label}) kask_build_info`;
}

export function runbook(title: string, anchor = ''): dashboard.DashboardLinkBuilder {
  return new dashboard.DashboardLinkBuilder(title).url(`\${runbook}${anchor}`).targetBlank(true);
}

function described<T extends Panel>(panel: T, title: string, { description, unit, alert }: Options): T {
  panel.title(title).description(description).unit(unit).datasource(DATASOURCE);
  if (alert) panel.links([runbook('What to do', `#${alert.toLowerCase()}`)]);
  return panel;
}

/** Adds Grafana's interval to each `rate`, and the variables of the dashboard to each metric. */
function target(query: string, index = 0): DataqueryBuilder {
  const expression = query
    .replace(/\brate\(([^()[]+)\)/g, 'rate($1[$$__rate_interval])')
    .replace(
      /\b((?:datacenter\w*:)?(?:kask|http|nodejs|process)_[\w:]+)(?:\{(.+?)\})?/g,
      (_, metric: string, labels?: string) => {
        const isRecorded = metric.includes(':');
        return `${metric}{${[DEPLOYMENT, !isRecorded && 'instance=~"$instance"', labels].filter(Boolean).join(', ')}}`;
      },
    );
  return new DataqueryBuilder().refId(String.fromCharCode(65 + index)).expr(expression);
}

function thresholds([warning, critical]: Limits): dashboard.ThresholdsConfigBuilder {
  const [low, high] = warning < critical ? (['green', 'red'] as const) : (['red', 'green'] as const);
  return new dashboard.ThresholdsConfigBuilder().mode(dashboard.ThresholdsMode.Absolute).steps([
    { value: null, color: low },
    { value: Math.min(warning, critical), color: 'yellow' },
    { value: Math.max(warning, critical), color: high },
  ]);
}
