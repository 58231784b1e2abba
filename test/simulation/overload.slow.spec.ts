import { CASES, eqiad, testbed } from './cases.js';
import { Kask } from './kask.js';
import type { Schedule } from './schedule.js';
import { simulate, wrongAnswers } from './simulation.js';
import { expectOnlyLostRequests, START_MS, SURGE, surge } from './spec-helpers.js';

/** The load of a busy process. */
const POD = { perSecond: [110, 0], sessions: 300 };

it.each([
  { times: 10, processes: 4, least: 0.6 },
  { times: 3, processes: 16, least: 0.5 },
])('a surge costs only requests, and is not taken for another fault: %j', expectOnlyLostRequests);

it('fails no request at 90 % of the capacity', async () => {
  expect(await surge(0.9)).toMatchObject({ failed: 0, failedLogouts: 0 });
});

it('does not take an overload that is too mild for a surge for failed replication', async () => {
  const { linesAfter } = await surge(1.2, { usualPerSecond: 250 });
  expect(linesAfter(START_MS, /replication fails/)).toEqual([]);
});

it('starts no fallback in a process that starts during a surge', async () => {
  const { linesAfter } = await surge(2.3, { processes: 8, faults: [eqiad('deployment', [SURGE.at + 1, 1])] });
  expect(linesAfter(START_MS, /using a remote/)).toEqual([]);
});

it('notices within 35 s that the nodes have died in a surge', async () => {
  const { linesAfter } = await surge(2, { faults: [eqiad('nodes dark', [SURGE.at + 4, 36])] });
  expect(linesAfter(START_MS, /using a remote/)).toHaveLength(4);
  expect(linesAfter(START_MS + 39_000, /using a remote|: failed/)).toEqual([]);
});

it.each<[string, Schedule]>([
  ['a pause is followed by a cut', testbed(CASES['pause-then-cut'].faults, POD)],
  ['the link is cut in a fallback', testbed(CASES['cut-in-fallback'].faults, POD)],
  [
    'two of six nodes go dark',
    testbed([eqiad('nodes dark', [5, 8], { nodes: [1, 2] })], { ...POD, nodesPerDatacenter: 6 }),
  ],
])('fails no request of a busy pod if %s', async (_, schedule) => {
  expect(await simulate(schedule, Kask)).toMatchObject({ failed: 0, violations: [] });
});

it('gives no wrong answer to a busy pod after an outage that has lowered its limit', async () => {
  const faults = [
    eqiad('process without network', [5, 8]),
    eqiad('nodes killed', [5, 15]),
    eqiad('hints late', [5, 60]),
  ];
  expect(wrongAnswers(await simulate(testbed(faults, POD), Kask))).toBe(0);
});
