import { readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../repository.js';

const METRICS_DOCUMENT = readFileSync(path.join(REPOSITORY, 'docs/run/metrics.md'), 'utf8');

export interface Metric {
  name: string;
  type: string;
  labels: string[];
}

export interface DocumentedMetric extends Metric {
  /** Possible values of each label. Undefined if the document lists none. */
  values: Map<string, string[] | undefined>;
}

/** All metrics in docs/run/metrics.md. */
function documentedMetrics(): DocumentedMetric[] {
  return [...METRICS_DOCUMENT.matchAll(/^## (.*)$/gm)].flatMap(([, title = '']) => section(title));
}

/** The metrics in one section of the document. */
export function section(title: string): DocumentedMetric[] {
  const [, text = ''] = METRICS_DOCUMENT.split(`## ${title}\n`);
  const items =
    text
      .split('\n## ')[0]
      ?.split('\n')
      .filter((line) => line.startsWith('- `')) ?? [];
  const documented: DocumentedMetric[] = [];
  for (const item of items) documented.push(parseItem(item, documented.at(-1)));
  return documented;
}

/** Parses "- `name`, histogram by `operation` (`get` `set`), `code` (as above), `version`: Meaning". */
function parseItem(item: string, above: DocumentedMetric | undefined): DocumentedMetric {
  const match = /^- `(\w+)`(, histogram)?(?: by ([^:]+))?: \S/.exec(item);
  if (!match) throw new Error(`docs/run/metrics.md has an item that is not a metric with a meaning: ${item}`);
  const [, name = '', histogram, labels = ''] = match;
  const values = new Map<string, string[] | undefined>();
  for (const [, label = '', listed] of labels.matchAll(/`(\w+)`(?: \((.*?)\))?/g))
    values.set(label, listed === 'as above' ? above?.values.get(label) : listed?.match(/\w+(?=`)/g)?.slice());
  const type = histogram ? 'histogram' : name.endsWith('_total') ? 'counter' : 'gauge';
  return { name, type, labels: [...values.keys()].sort(), values };
}

/** The names of the metrics and recording rules in a PromQL expression. `kask_namespace` is a label. */
export function metricsIn(expression: string): string[] {
  return (
    expression.match(/\b(?!kask_namespace\b)(?:(?:job|namespace):)?(?:kask|http|nodejs|process)_[\w:]+/g) ??
    []
  );
}

/**
 * The metrics in an expression that neither docs/run/metrics.md nor a recording rule has, and their
 * undocumented labels.
 */
export function undocumentedMetrics(expression: string, recorded: readonly string[]): string[] {
  const known = documentedMetrics();
  return metricsIn(expression).flatMap((name) => {
    if (/^(?:process|nodejs)_/.test(name) || recorded.includes(name)) return [];
    const base = name.replace(/_(?:bucket|sum|count)$/, '');
    const metric = known.find((each) => [name, base].includes(each.name));
    return metric ? undocumentedLabels(expression, name, metric) : [name];
  });
}

/**
 * Label matchers of a metric, such as `code=~"499|5.."`, of which an alternative matches no documented value.
 */
function undocumentedLabels(expression: string, name: string, { values }: DocumentedMetric): string[] {
  const selectors = expression.matchAll(new RegExp(`\\b${name}\\{([^}]*)\\}`, 'g'));
  const matchers = [...selectors].flatMap(([, text = '']) => [...text.matchAll(/(\w+)[!=]~?"([^"]*)"/g)]);
  return matchers.flatMap(([matcher, label = '', pattern = '']) => {
    // Prometheus adds these labels.
    if (
      ['job', 'kubernetes_namespace', 'datacenter', 'instance', 'le'].includes(label) ||
      pattern.startsWith('$')
    )
      return [];
    const possible = values.get(label);
    const isDocumented = (part: string): boolean =>
      possible?.some((value) => new RegExp(`^(?:${part})$`).test(value)) ?? values.has(label);
    return pattern.split('|').every(isDocumented) ? [] : [`${name}{${matcher}}`];
  });
}
