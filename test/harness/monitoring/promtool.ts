import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { ALERT_NAMES, NOTIFYING, NOTIFYING_RULE, RULE_GROUPS } from './alerts.js';
import type { Sample } from './prometheus.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

/**
 * Kask's rules, and the model of Alertmanager. Kask's recorded series get one more label, as they do from a
 * Prometheus operator that enforces a label.
 */
const GROUPS = [
  ...RULE_GROUPS.map((group) => ({
    ...group,
    rules: group.rules.map((rule) => (rule.record ? { ...rule, labels: { enforced: 'yes' } } : rule)),
  })),
  { name: NOTIFYING, rules: [NOTIFYING_RULE] },
];

export interface Evaluation {
  /** The time between two values. */
  intervalSeconds: number;
  /** The time between two evaluations of the rules, if it is longer. */
  evaluationSeconds?: number;
  /** By name and labels. A missing value is a failed scrape. */
  series: Map<string, (number | undefined)[]>;
  queries: { expression: string; minute: number }[];
  /** The minute at which the descriptions of the firing alerts are wanted. */
  describeAt?: number;
}

interface Evaluated {
  /** One result for each query. */
  results: Sample[][];
  descriptions: string[];
}

/**
 * Evaluates Kask's rules over hours of series with the engine of Prometheus.
 * promtool prints a result only if it differs from the expected one, so this function expects nothing.
 */
export async function evaluate({
  intervalSeconds,
  evaluationSeconds = intervalSeconds,
  series,
  queries,
  describeAt,
}: Evaluation): Promise<Evaluated> {
  const interval = `${intervalSeconds}s`;
  const input_series = [...series].map(([name, values]) => ({
    series: name,
    values: values.map((value, i) => value ?? (values[i - 1] === undefined ? '_' : 'stale')).join(' '),
  }));
  const promql_expr_test = queries.map(({ expression, minute }, i) => ({
    expr: `label_replace(${expression}, "query", "${i}", "", "")`,
    eval_time: `${minute}m`,
  }));
  const alert_rule_test =
    describeAt === undefined
      ? []
      : ALERT_NAMES.map((alertname) => ({ alertname, eval_time: `${describeAt}m` }));
  const output = await test({
    rule_files: ['rules.yml'],
    group_eval_order: GROUPS.map(({ name }) => name),
    evaluation_interval: `${evaluationSeconds}s`,
    tests: [{ interval, input_series, promql_expr_test, alert_rule_test }],
  });
  if (/\berr:/.test(output) || !/got:|SUCCESS/.test(output)) throw new Error(output);
  const results = queries.map((): Sample[] => []);
  for (const [, found = ''] of output.matchAll(/^ *got: ?(.*)$/gm))
    for (const [, labels = '', value = ''] of found.matchAll(/\{(.*?)\} ([^,]+)/g)) {
      const pairs = [...labels.matchAll(/(\w+)="(.*?)"/g)].map(
        ([, name = '', text = '']) => [name, text] as const,
      );
      const { query, ...metric } = Object.fromEntries(pairs);
      results[Number(query)]!.push({ metric, value: [0, value] });
    }
  const descriptions = [...output.matchAll(/\bdescription=(".*?"), runbook_url=/g)];
  return { results, descriptions: descriptions.map(([, text = '']) => JSON.parse(text) as string) };
}

async function test(content: object): Promise<string> {
  const directory = temporaryDirectory();
  const file = path.join(directory, 'test.yml');
  writeFileSync(file, JSON.stringify(content));
  writeFileSync(path.join(directory, 'rules.yml'), JSON.stringify({ groups: GROUPS }));
  const { stdout, stderr } = await promisify(execFile)('promtool', ['test', 'rules', file]).catch(
    (error: { stdout: string; stderr: string }) => error,
  );
  return stdout + stderr;
}
