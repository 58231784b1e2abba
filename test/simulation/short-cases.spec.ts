import { codfw, eqiad, RECOVERY_CASES } from './cases.js';
import { Kask } from './kask.js';
import { PlainClient } from './plain-client.js';
import { RECOVERY_MS } from './recovery.js';
import { generateSchedule, type Schedule } from './schedule.js';
import { simulate, type SimulationResult } from './simulation.js';
import { expectOnlyLostRequests, light, run } from './spec-helpers.js';

// Includes a short case for the subject of each slow suite in this folder.

const ONE = { nodes: [1] };
const IDLE = { perSecond: [0, 0] };

describe('Kask', () => {
  it('breaks no rule with seed 5', () => run(generateSchedule(5)));

  it.each<[string, Schedule]>([
    ['one node is frozen', light([eqiad('nodes frozen', [5, 15], ONE)])],
    ['one node of an idle process is frozen', light([eqiad('nodes frozen', [5, 15], ONE)], IDLE)],
    ['one node of six is frozen', light([eqiad('nodes frozen', [5, 15], ONE)], { nodesPerDatacenter: 6 })],
    ['one node flaps', light([eqiad('nodes flapping', [5, 40], ONE)])],
    ['one coordinator answers Unavailable', light([eqiad('nodes parted from their peers', [5, 45], ONE)])],
    ['the process pauses', light([eqiad('process paused', [5, 2])])],
  ])('neither fails a request nor falls back if %s', async (_, schedule) => {
    expect(await run(schedule)).toMatchObject({ failed: 0, wrong: 0, fallbacks: 0 });
  });

  it('waits for paused local nodes while the other datacenter lacks writes', async () => {
    const faults = [
      codfw('nodes killed', [5, 20]),
      codfw('hints late', [5, 40]),
      eqiad('nodes frozen', [29, 2]),
    ];
    expect(await run(light(faults))).toMatchObject({ wrong: 0, fallbacks: 0 });
  });

  it('falls back once if some rows of six nodes lack a quorum', async () => {
    const faults = [eqiad('nodes killed', [5, 70], { nodes: [4, 6] })];
    expect(await run(light(faults, { nodesPerDatacenter: 6 }))).toMatchObject({ fallbacks: 1 });
  });
});

it.each([{ times: 1.2, processes: 4, least: 0.7 }])(
  'a surge costs only requests, and is not taken for another fault: %j',
  expectOnlyLostRequests,
);

describe('slow-then-pause', () => {
  const schedule = RECOVERY_CASES['slow-then-pause'];
  let kask: SimulationResult;
  beforeAll(async () => (kask = await simulate(schedule, Kask)));

  it('recovers within ten seconds, or as soon as the plain client', async () => {
    const plain = await simulate(schedule, PlainClient);
    expect(kask.recoveryMs).toBeLessThanOrEqual(Math.max(RECOVERY_MS, plain.recoveryMs));
  });

  it('drops no delete, and returns to normal', () => {
    expect(kask.violations).toEqual([]);
  });
});

describe('the simulation', () => {
  it('replays a seed exactly', async () => {
    expect(await simulate(generateSchedule(1), Kask)).toEqual(await simulate(generateSchedule(1), Kask));
  });
});
