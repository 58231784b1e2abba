import { playLogouts } from './logouts.js';
import { play } from './scenario.js';
import { ALWAYS_PLAYED, SCENARIOS } from './scenarios.js';
import { Stage } from './stage.js';

jest.setTimeout(300_000);

const PLAYS_ALL = process.env.KASK_TEST_FAULTS === 'all';

/** `npm run faults` plays all scenarios, the full test suite only some. */
describe('two datacenters under load', () => {
  let stage: Stage;

  beforeAll(async () => {
    stage = await Stage.open();
  });
  afterAll(() => stage?.close());

  const played = SCENARIOS.filter(({ name }) => PLAYS_ALL || ALWAYS_PLAYED.includes(name));
  it.each(played)('$title ($name)', (scenario) => play(scenario, stage));

  // README: "A logout is final."
  it('A closed session stays deleted while pages write it (logouts)', async () => {
    await stage.withoutLoad(() => playLogouts(stage));
  }, 600_000);
});
