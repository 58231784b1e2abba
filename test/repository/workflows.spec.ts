import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { REPOSITORY } from '../harness/repository.js';

interface Job {
  if?: string;
  env?: Record<string, string>;
  strategy?: { matrix: { include: Record<string, string>[] } };
  steps: { if?: string; run?: string; with?: Record<string, unknown> }[];
}

interface Workflow {
  on: Record<string, unknown>;
  jobs: Record<string, Job>;
}

const read = (file: string) => readFileSync(path.join(REPOSITORY, file), 'utf8');
const workflow = parse(read('.github/workflows/ci.yml')) as Workflow;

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

/** Returns the commands of the steps that run without a condition. */
function unconditionalCommands({ jobs }: Workflow): string[] {
  return Object.values(jobs)
    .filter((job) => job.if === undefined)
    .flatMap(({ steps, env = {} }) =>
      steps
        .filter((step) => step.if === undefined)
        .map(({ run = '' }) => run.replace(/\$(\w+)/g, (variable, name: string) => env[name] ?? variable)),
    );
}

/** Returns the arguments of Jest in these commands. */
function unconditionalJestArguments(of: Workflow): string[] {
  return unconditionalCommands(of).flatMap(
    (command) => /npx jest ([\w/ -]+)/.exec(command)?.[1]?.trim().split(' ') ?? [],
  );
}

it('every pull request runs the suites of the chart, the alert rules and the PHP clients', () => {
  // The value is null if the event has no filter, such as `paths`.
  expect(workflow.on).toHaveProperty('pull_request', null);

  const selected = unconditionalJestArguments(workflow);
  const suites = suitesOfChartRulesAndClients();
  expect(suites).not.toEqual([]);
  expect(suites.filter((suite) => !selected.some((prefix) => suite.startsWith(prefix)))).toEqual([]);
});

it.each([
  'process/',
  'cassandra/',
  'commands/',
  'embedded/',
  'http/tls.e2e-spec.ts',
  'http/limits.e2e-spec.ts',
])('every pull request runs test/integration/%s', (name) => {
  const suites = `test/integration/${name}`;
  expect(existsSync(path.join(REPOSITORY, suites))).toBe(true);
  expect(unconditionalJestArguments(workflow).filter((prefix) => suites.startsWith(prefix))).not.toEqual([]);
});

it('every pull request runs npm test on the Node.js release of the image, and on the oldest supported one', () => {
  const { engines } = JSON.parse(read('package.json')) as { engines: { node: string } };
  const oldest = engines.node.replace('>=', '');
  const job = Object.values(workflow.jobs).find(
    (each) => !each.if && each.steps.some((step) => !step.if && step.run === 'npm test'),
  );
  expect(job?.strategy?.matrix.include).toEqual([
    { 'node-version-file': '.nvmrc' },
    { 'node-version': oldest },
  ]);
  expect(job?.steps.map((step) => step.with)).toContainEqual(
    expect.objectContaining({
      'node-version-file': '${{ matrix.node-version-file }}',
      'node-version': '${{ matrix.node-version }}',
    }),
  );
});

it('every pull request checks the PHP files', () => {
  expect(unconditionalCommands(workflow)).toContainEqual(expect.stringContaining('scripts/check-php'));
});

it('a release is published only after the tests of a pull request', () => {
  expect(parse(read('.github/workflows/release.yml'))).toMatchObject({
    jobs: { ci: { uses: './.github/workflows/ci.yml' }, publish: { needs: 'ci' } },
  });
});
