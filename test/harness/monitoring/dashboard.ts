import { readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../repository.js';
import type { Sample } from './prometheus.js';

interface Shown {
  text: string;
  color: string;
}

export interface Panel {
  id: number;
  type: string;
  title: string;
  description: string;
  datasource: object;
  gridPos: { y: number; h: number };
  targets: { expr: string; instant?: boolean }[];
  links?: { url: string }[];
  /** Of a collapsed row. */
  panels?: Panel[];
  fieldConfig: {
    overrides: { matcher: { options: string }; properties: [{ value: { fixedColor: string } }] }[];
    defaults: {
      unit?: string;
      custom?: { axisSoftMax?: number };
      thresholds?: { steps: { value: number | null; color: string }[] };
      mappings?: [{ options: Record<string, Shown> }, { options: { result: Shown } }];
    };
  };
}

const { panels } = JSON.parse(
  readFileSync(path.join(REPOSITORY, 'charts/kask/files/dashboard.json'), 'utf8'),
) as {
  panels: Panel[];
};

export const OPEN_PANELS = panels.filter(({ type }) => type !== 'row');
export const PANELS = [...OPEN_PANELS, ...panels.flatMap((row) => row.panels ?? [])];
export const FIRST_ROW = OPEN_PANELS.filter(({ type }) => type === 'stat');

/** Replaces the variables in a query, as Grafana does. */
export function withVariables(expression: string, { namespace = '', rateInterval = '1m' } = {}): string {
  return expression
    .replaceAll('$job', 'kask')
    .replaceAll('$namespace', namespace)
    .replaceAll('$__rate_interval', rateInterval);
}

/**
 * Returns the tiles of each datacenter, such as `{ eqiad: { 'Nodes down': 'yellow: 1' } }`. A share has only
 * its colour. `results` are those of the queries of FIRST_ROW.
 */
export function tilesOf(results: Sample[][]): Record<string, Record<string, string>> {
  const tiles: Record<string, Record<string, string>> = {};
  FIRST_ROW.forEach((panel, i) => {
    for (const { metric, value } of results[i]!) {
      const name = metric.datacenter!;
      (tiles[name.split(':')[0]!] ??= {})[panel.title] = tile(panel, name, Number(value[1]));
    }
  });
  return tiles;
}

function tile({ fieldConfig: { defaults, overrides = [] } }: Panel, name: string, value: number): string {
  const [words, missing] = defaults.mappings!;
  const mapped = Number.isNaN(value) ? missing.options.result : words.options[value];
  if (mapped) return `${mapped.color.replace(/^#.*/, 'grey')}: ${mapped.text}`;
  const override = overrides.find(({ matcher }) => new RegExp(matcher.options.slice(1, -1)).test(name));
  const color =
    override?.properties[0].value.fixedColor ??
    defaults.thresholds!.steps.findLast((step) => value >= (step.value ?? -Infinity))!.color;
  return defaults.unit === 'percentunit' ? color : `${color}: ${value}`;
}
