import { playLogouts } from './logouts.js';
import { play } from './scenario.js';
import { ALWAYS_PLAYED, SCENARIOS } from './scenarios.js';
import { Stage } from './stage.js';
import { playWikiUsers } from './wiki-users.js';

jest.setTimeout(600_000);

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
  });

  if (PLAYS_ALL)
    it('Users of a wiki stay logged in while all local nodes are killed and return (wiki)', async () => {
      await stage.withoutLoad(() => playWikiUsers(stage));
    });
});
