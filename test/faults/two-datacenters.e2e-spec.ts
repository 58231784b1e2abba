import { BEHIND_SCENARIOS } from './behind.js';
import { runLogouts } from './logouts.js';
import { runScenario } from './scenario.js';
import { DEFAULT_SCENARIOS, SCENARIOS } from './scenarios.js';
import { Testbed } from './testbed.js';
import { runWikiUsers } from './wiki-users.js';

jest.setTimeout(900_000);

const RUNS_ALL = process.env.KASK_TEST_FAULTS === 'all';
const isSelected = ({ name }: { name: string }): boolean => RUNS_ALL || DEFAULT_SCENARIOS.includes(name);

/** `npm run faults` runs all scenarios, the full test suite only some. */
describe('two datacenters under load', () => {
  let testbed: Testbed;

  beforeAll(async () => {
    testbed = await Testbed.open();
  });
  afterAll(() => testbed?.close());

  it.each(BEHIND_SCENARIOS.filter(isSelected))('$title ($name)', async ({ run }) => {
    await testbed.untilHealthy();
    await testbed.withoutLoad(() => run(testbed));
  });

  it.each(SCENARIOS.filter(isSelected))('$title ($name)', (scenario) => runScenario(scenario, testbed));

  it('A closed session stays deleted while pages write it (logouts)', async () => {
    await testbed.withoutLoad(() => runLogouts(testbed));
  });

  if (RUNS_ALL)
    it('Users of a wiki stay logged in while all local nodes are killed and return (wiki)', async () => {
      await testbed.withoutLoad(() => runWikiUsers(testbed));
    });
});
