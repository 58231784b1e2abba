// The kinds of panels that the dashboard has.
import * as common from '@grafana/grafana-foundation-sdk/common';
import * as dashboard from '@grafana/grafana-foundation-sdk/dashboard';
import { DataqueryBuilder } from '@grafana/grafana-foundation-sdk/prometheus';
import * as stats from '@grafana/grafana-foundation-sdk/stat';
import * as timeseries from '@grafana/grafana-foundation-sdk/timeseries';

export const DATASOURCE = { type: 'prometheus', uid: '${datasource}' };
const DEPLOYMENT = 'job="$job", kubernetes_namespace="$namespace"';
/** Includes a datacenter whose targets have disappeared. Its value is 0. */
const DATACENTERS = '0 * group by (datacenter) (last_over_time(up[1d]))';

export type Panel = stats.PanelBuilder | timeseries.PanelBuilder;
/**
 * Green is healthy, blue is intended, yellow and orange need attention, and red hurts users. Grey is unknown.
 */
export type Colour = 'green' | 'blue' | 'yellow' | 'orange' | 'red' | 'dark-red' | 'purple' | typeof GREY;
export const GREY = '#595959';

interface Options {
  description: string;
  unit: 'none' | 'percentunit' | 's' | 'bytes' | 'Bps' | 'reqps' | 'ops';
  /** The panel links to this anchor of the runbook. */
  runbook?: string;
  /** In 24ths of the screen. */
  width?: number;
}

interface StatOptions extends Options {
  /** Has the label `datacenter`. */
  query: string;
  /** The colour of the lowest values, and the colours that begin at higher ones. */
  colours: [Colour, ...[from: number, Colour][]];
  /** Replaces some values with words. */
  words?: Record<number, readonly [string, Colour]>;
  /** Adds a word to the datacenters that the query `when` returns, and makes them yellow. */
  warning?: { text: string; when: string };
  /** Shown for a datacenter for which the query has no number. */
  missing: [string, Colour];
}

interface GraphOptions extends Options {
  /** The query for each legend. */
  series: Record<string, string>;
  /** By a pattern for the legend. */
  colours?: Record<string, Colour>;
  /** For all other series. The default palette begins with green. */
  shadesOf?: Colour;
  /** Adds the highest or the last value of each series to the legend. */
  legendValues?: ('max' | 'lastNotNull')[];
  /** The axis reaches at least this value, so that noise does not look like an incident. */
  softMax?: number;
  /** Shown if there are no series. */
  empty?: string;
}

/**
 * The present value for each datacenter. A range query would keep showing the last value of a process that
 * has died.
 */
export function stat(title: string, options: StatOptions): Panel {
  const { query, colours, words = {}, warning, missing } = options;
  const [base, ...steps] = colours;
  // Results have the order of the left operand, so the datacenters have the same order in all panels.
  let ordered = `(${DATACENTERS} + ((${query}) or ${DATACENTERS} + NaN)) or (${query})`;
  const panel = described(new stats.PanelBuilder(), title, options);
  if (warning) {
    const warned = `label_replace(0 * (${warning.when}), "name", "$1: ${warning.text}", "datacenter", "(.*)")`;
    ordered = `(${ordered}) + on (datacenter) group_left (name) (${warned} or on (datacenter) ${DATACENTERS})`;
    // The legend shows only `datacenter`: for an absent label, some versions of Grafana print its name.
    ordered = `label_replace(${ordered}, "datacenter", "$1", "name", "(?:: )?(.+)")`;
    panel.overrideByRegexp(`/.*${warning.text}$/`, [
      { id: 'color', value: { mode: 'fixed', fixedColor: 'yellow' } },
    ]);
  }
  return panel
    .span(options.width ?? 4)
    .height(4)
    .withTarget(target(ordered, '{{datacenter}}').instant())
    .decimals(options.unit === 'percentunit' ? 1 : 0)
    .reduceOptions(new common.ReduceDataOptionsBuilder().calcs(['last']))
    .orientation(common.VizOrientation.Horizontal)
    .textMode(common.BigValueTextMode.ValueAndName)
    .text(new common.VizTextDisplayOptionsBuilder().titleSize(16).valueSize(22))
    .colorMode(common.BigValueColorMode.BackgroundSolid)
    .graphMode(common.BigValueGraphMode.None)
    .thresholds(
      new dashboard.ThresholdsConfigBuilder()
        .mode(dashboard.ThresholdsMode.Absolute)
        .steps([{ value: null, color: base }, ...steps.map(([value, color]) => ({ value, color }))]),
    )
    .mappings([
      {
        type: dashboard.MappingType.ValueToText,
        options: Object.fromEntries(
          Object.entries(words).map(([value, [text, color]]) => [value, { text, color }]),
        ),
      },
      {
        type: dashboard.MappingType.SpecialValue,
        options: {
          match: dashboard.SpecialValueMatch.NullAndNan,
          result: { text: missing[0], color: missing[1] },
        },
      },
    ]);
}

/** Values over time. */
export function graph(title: string, options: GraphOptions): Panel {
  const { series, colours = {}, shadesOf, softMax = 1, empty } = options;
  const panel = described(new timeseries.PanelBuilder(), title, options)
    .span(options.width ?? 8)
    .height(6)
    .targets(
      Object.entries(series).map(([legend, query], i) =>
        target(query, legend)
          .refId(String.fromCharCode(65 + i))
          .range(),
      ),
    )
    .lineWidth(2)
    .axisSoftMin(0)
    .axisSoftMax(softMax)
    .legend(new common.VizLegendOptionsBuilder().showLegend(true).calcs(options.legendValues ?? []))
    .tooltip(
      new common.VizTooltipOptionsBuilder()
        .mode(common.TooltipDisplayMode.Multi)
        .sort(common.SortOrder.Descending),
    );
  if (shadesOf)
    panel.colorScheme(
      new dashboard.FieldColorBuilder().mode(dashboard.FieldColorModeId.Shades).fixedColor(shadesOf),
    );
  if (empty) panel.noValue(empty);
  for (const [pattern, fixedColor] of Object.entries(colours))
    panel.overrideByRegexp(`/${pattern}/`, [{ id: 'color', value: { mode: 'fixed', fixedColor } }]);
  return panel;
}

/** The chart replaces the path with `monitoring.prometheusRule.runbook`, as in the rules. */
export function runbook(title: string, anchor: string): dashboard.DashboardLinkBuilder {
  return new dashboard.DashboardLinkBuilder(title).url(`docs/run/runbook.md#${anchor}`).targetBlank(true);
}

function described<T extends Panel>(panel: T, title: string, options: Options): T {
  panel.title(title).description(options.description).unit(options.unit).datasource(DATASOURCE);
  if (options.runbook) panel.links([runbook('What to do', options.runbook)]);
  return panel;
}

/** Adds Grafana's interval to each `rate` without one, and the variables of the dashboard to each metric. */
function target(query: string, legend: string): DataqueryBuilder {
  let expression = query
    .replace(/\brate\(([^()[]+)\)/g, 'rate($1[$$__rate_interval])')
    .replace(
      /\b(up|ALERTS|(?:kask|http|nodejs|process)_\w+)\b(?:\{(.+?)\})?/g,
      (_, metric: string, labels?: string) => `${metric}{${[DEPLOYMENT, labels].filter(Boolean).join(', ')}}`,
    );
  // Targets need no label `datacenter` if their Prometheus scrapes only one.
  if (legend.includes('{{datacenter}}'))
    expression = `label_replace(${expression}, "datacenter", "this site", "datacenter", "")`;
  // In Kubernetes, `instance` is usually an address, and one of these labels has the name of the pod.
  if (legend.includes('{{instance}}'))
    for (const label of ['pod', 'kubernetes_pod_name'])
      expression = `label_replace(${expression}, "instance", "$1", "${label}", "(.+)")`;
  return new DataqueryBuilder().expr(expression).legendFormat(legend);
}
