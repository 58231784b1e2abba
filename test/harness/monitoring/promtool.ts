import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type { Sample } from './prometheus.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

export interface Evaluation {
  /** The path of the rule file. */
  rules: string;
  /** The time between two values. */
  intervalSeconds: number;
  /** The time between two evaluations of the rules, if it is longer. */
  evaluationSeconds?: number;
  /** By name and labels. A missing value is a failed scrape. */
  series: Map<string, (number | undefined)[]>;
  queries: { expression: string; minute: number }[];
}

/**
 * Evaluates rules over hours of series with the engine of Prometheus, and returns the result of each query.
 * promtool prints a result only if it differs from the expected one, so this function expects nothing.
 */
export async function evaluate({
  rules,
  intervalSeconds,
  evaluationSeconds = intervalSeconds,
  series,
  queries,
}: Evaluation): Promise<Sample[][]> {
  const interval = `${intervalSeconds}s`;
  const input_series = [...series].map(([name, values]) => ({
    series: name,
    values: values.map((value, i) => value ?? (values[i - 1] === undefined ? '_' : 'stale')).join(' '),
  }));
  const promql_expr_test = queries.map(({ expression, minute }, i) => ({
    expr: `label_replace(${expression}, "query", "${i}", "", "")`,
    eval_time: `${minute}m`,
  }));
  const output = await test({
    rule_files: [rules],
    evaluation_interval: `${evaluationSeconds}s`,
    tests: [{ interval, input_series, promql_expr_test }],
  });
  if (/\berr:/.test(output) || !output.includes('got:')) throw new Error(output);
  const results = queries.map((): Sample[] => []);
  for (const [, found = ''] of output.matchAll(/^ *got: ?(.*)$/gm))
    for (const [, labels = '', value = ''] of found.matchAll(/\{(.*?)\} ([^,]+)/g)) {
      const pairs = [...labels.matchAll(/(\w+)="(.*?)"/g)].map(
        ([, name = '', text = '']) => [name, text] as const,
      );
      const { query, ...metric } = Object.fromEntries(pairs);
      results[Number(query)]!.push({ metric, value: [0, value] });
    }
  return results;
}

async function test(content: object): Promise<string> {
  const directory = temporaryDirectory();
  const file = path.join(directory, 'test.yml');
  writeFileSync(file, JSON.stringify(content));
  const { stdout, stderr } = await promisify(execFile)('promtool', ['test', 'rules', file]).catch(
    (error: { stdout: string; stderr: string }) => error,
  );
  return stdout + stderr;
}
