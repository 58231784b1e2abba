import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { types } from 'cassandra-driver';
import { untilRefuses } from '../harness/cassandra/availability.js';
import { eventually } from '../harness/poll.js';
import { KaskProcess } from '../harness/service/kask.js';
import { metric, tally } from '../harness/monitoring/metrics.js';
import { REPOSITORY } from '../harness/repository.js';
import { type Datacenter, DATACENTERS } from './load.js';
import { LogoutRace, type RacedSession, VARIANTS } from './logout-race.js';
import type { Testbed } from './testbed.js';

const SHIFTED_CLOCK = path.join(REPOSITORY, 'test/harness/service/shifted-clock.cjs');
const ALMOST_AN_HOUR_MS = 59 * 60_000;
const CLOCK_SHIFTS_MS = { eqiad: [ALMOST_AN_HOUR_MS, -300], codfw: [2_000, -ALMOST_AN_HOUR_MS] };
/** Acknowledged final logouts in each state of the cluster. */
const LOGOUTS_PER_PHASE = 15;

/**
 * Races logouts against writes and renewals from processes with wrong clocks, while nodes are killed and the
 * datacenters are parted. Sessions that are deleted with `Kask-Final: true` stay deleted. Some of the others
 * have to come back: that shows that the scenario can find the fault.
 */
export async function runLogouts(testbed: Testbed): Promise<void> {
  const shifted: Record<Datacenter, KaskProcess[]> = { eqiad: [], codfw: [] };
  try {
    for (const datacenter of DATACENTERS)
      for (const shiftMs of CLOCK_SHIFTS_MS[datacenter])
        shifted[datacenter].push(await startWithClock(testbed, datacenter, shiftMs));
    await raceAndCheck(testbed, {
      eqiad: [...testbed.services.eqiad.processes, ...shifted.eqiad],
      codfw: [...testbed.services.codfw.processes, ...shifted.codfw],
    });
  } finally {
    await Promise.all([...shifted.eqiad, ...shifted.codfw].map((kask) => kask.kill()));
  }
}

/** A process that starts with a very wrong clock does not become ready, but it executes requests. */
async function startWithClock(
  testbed: Testbed,
  datacenter: Datacenter,
  shiftMs: number,
): Promise<KaskProcess> {
  const file = path.join(testbed.cluster.directory, `clock${shiftMs}`);
  writeFileSync(file, String(shiftMs));
  const env = { NODE_OPTIONS: `--require=${SHIFTED_CLOCK}`, KASK_TEST_CLOCK_SHIFT_FILE: file };
  const kask = await KaskProcess.start(testbed.settingsIn(datacenter), { env });
  await eventually(async () =>
    expect(await metric(kask, 'kask_clock_offset_seconds')).toBeCloseTo(shiftMs / 1_000, 0),
  );
  return kask;
}

async function raceAndCheck(testbed: Testbed, processes: Record<Datacenter, KaskProcess[]>): Promise<void> {
  const race = new LogoutRace(processes);
  await raceThroughFailures(testbed, race).finally(() => race.stop());
  for (const kask of Object.values(processes).flat())
    await eventually(async () => expect(await metric(kask, 'kask_pending_deletes')).toBe(0));
  await race.checkLogouts();
  await testbed.repairReplicas(race.sessions);
  await race.checkLogouts();
  await race.checkKeptSessions();

  const final = race.sessions.filter(({ isFinal }) => isFinal);
  const plain = race.sessions.filter(({ isFinal }) => !isFinal);
  printOutcomes('with Kask-Final', final);
  printOutcomes('without Kask-Final', plain);
  expect(final.filter(({ cameBack }) => cameBack)).toEqual([]);
  expect(race.violations).toEqual([]);
  expect(final.filter(isPendingAndUnseen)).not.toEqual([]);
  expect(plain.filter(({ cameBack }) => cameBack)).not.toEqual([]);
}

async function raceThroughFailures(testbed: Testbed, race: LogoutRace): Promise<void> {
  const { cluster, eqiad, codfw } = testbed;
  const killed = [eqiad[0], codfw[0]];
  race.start();
  await untilLogouts(race, ['204']);
  // New sessions do not reach the other datacenter during the partition.
  const older = await race.logInEverywhere(2 * VARIANTS);
  await Promise.all(killed.map((node) => cluster.kill(node)));
  try {
    await untilLogouts(race, ['204', '202']);
    await cluster.partition(eqiad, codfw);
    // At first the other datacenter is silent. Then the nodes know that it is down.
    await raceInGroups(race, older.slice(0, VARIANTS));
    await Promise.all([eqiad[1], codfw[1]].map((node) => untilRefuses(node, types.consistencies.quorum)));
    await raceInGroups(race, older.slice(VARIANTS));
    await untilLogouts(race, ['202']);
  } finally {
    await cluster.heal();
    await Promise.all(killed.map((node) => cluster.restart(node)));
  }
  await testbed.untilHealthy();
  await untilLogouts(race, ['204']);
  // Without these writes, the partition would have tested nothing.
  expect(older.filter((session) => session.isFinal && session.writesAfterLogout > 1)).not.toEqual([]);
}

/** All sessions at once would overload the nodes. */
async function raceInGroups(race: LogoutRace, sessions: readonly RacedSession[]): Promise<void> {
  for (let i = 0; i < sessions.length; i += 4)
    await Promise.all(sessions.slice(i, i + 4).map((session) => race.race(session)));
}

async function untilLogouts({ sessions }: LogoutRace, answers: RacedSession['logout'][]): Promise<void> {
  const count = () => sessions.filter(({ isFinal, logout }) => isFinal && answers.includes(logout)).length;
  const goal = count() + LOGOUTS_PER_PHASE;
  await eventually(() => expect(count()).toBeGreaterThanOrEqual(goal));
}

/** Such a delete cannot have read the timestamp of the session. */
function isPendingAndUnseen({ logout, isUnseen }: RacedSession): boolean {
  return logout === '202' && isUnseen;
}

function printOutcomes(kind: string, sessions: readonly RacedSession[]): void {
  const answers = Object.entries(tally(sessions.flatMap(({ logout }) => logout ?? [])));
  const count = (matches: (session: RacedSession) => boolean) => sessions.filter(matches).length;
  process.stdout.write(
    `logouts, ${kind}: ${answers.map(([answer, times]) => `${times} × ${answer}`).join(', ')}; ` +
      `${count(isPendingAndUnseen)} pending before their datacenter had the session, ` +
      `${count(({ writesAfterLogout }) => writesAfterLogout > 0)} written after the logout, ` +
      `${count(({ cameBack }) => cameBack)} came back; ${count(({ logout }) => !logout)} not logged out\n`,
  );
}
