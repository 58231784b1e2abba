import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { REPOSITORY } from '../harness/repository.js';

interface Workflow {
  on: Record<string, unknown>;
  jobs: Record<string, { if?: string; env?: Record<string, string>; steps: { if?: string; run?: string }[] }>;
}

const read = (file: string) => readFileSync(path.join(REPOSITORY, file), 'utf8');

/** Returns the integration suites that test the chart, the alert rules or a PHP client. */
function suitesOfChartRulesAndClients(): string[] {
  const subjectFolder = /^test\/integration\/(kubernetes|monitoring|clients|mediawiki)\//;
  const subjectOrHarness =
    /charts\/kask|clients\/(php|mediawiki)|harness\/(kubernetes\/helm|monitoring\/alerts|mediawiki)/;
  return readdirSync(path.join(REPOSITORY, 'test/integration'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.e2e-spec.ts'))
    .map((file) => `test/integration/${file}`)
    .filter((suite) => subjectFolder.test(suite) || subjectOrHarness.test(read(suite)));
}

/** Returns the arguments of Jest in the steps that run without a condition. */
function unconditionalJestArguments({ jobs }: Workflow): string[] {
  const commands = Object.values(jobs)
    .filter((job) => job.if === undefined)
    .flatMap(({ steps, env = {} }) =>
      steps
        .filter((step) => step.if === undefined)
        .map(({ run = '' }) => run.replace(/\$(\w+)/g, (variable, name: string) => env[name] ?? variable)),
    );
  return commands.flatMap((command) => /npx jest ([\w/ -]+)/.exec(command)?.[1]?.trim().split(' ') ?? []);
}

it('every pull request runs the suites of the chart, the alert rules and the PHP clients', () => {
  const workflow = parse(read('.github/workflows/ci.yml')) as Workflow;
  // The value is null if the event has no filter, such as `paths`.
  expect(workflow.on).toHaveProperty('pull_request', null);

  const selected = unconditionalJestArguments(workflow);
  const suites = suitesOfChartRulesAndClients();
  expect(suites).not.toEqual([]);
  expect(suites.filter((suite) => !selected.some((prefix) => suite.startsWith(prefix)))).toEqual([]);
});
