import { runLogouts } from './logouts.js';
import { runScenario } from './scenario.js';
import { DEFAULT_SCENARIOS, SCENARIOS } from './scenarios.js';
import { Testbed } from './testbed.js';
import { runWikiUsers } from './wiki-users.js';

jest.setTimeout(600_000);

const RUNS_ALL = process.env.KASK_TEST_FAULTS === 'all';

/** `npm run faults` runs all scenarios, the full test suite only some. */
describe('two datacenters under load', () => {
  let testbed: Testbed;

  beforeAll(async () => {
    testbed = await Testbed.open();
  });
  afterAll(() => testbed?.close());

  const selected = SCENARIOS.filter(({ name }) => RUNS_ALL || DEFAULT_SCENARIOS.includes(name));
  it.each(selected)('$title ($name)', (scenario) => runScenario(scenario, testbed));

  it('A closed session stays deleted while pages write it (logouts)', async () => {
    await testbed.withoutLoad(() => runLogouts(testbed));
  });

  if (RUNS_ALL)
    it('Users of a wiki stay logged in while all local nodes are killed and return (wiki)', async () => {
      await testbed.withoutLoad(() => runWikiUsers(testbed));
    });
});
