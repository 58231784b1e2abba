import { writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import path from 'node:path';
import { types } from 'cassandra-driver';
import { untilRefuses } from '../harness/cassandra/availability.js';
import { SERVICE_ROLE, withClient } from '../harness/cassandra/node-client.js';
import { eventually } from '../harness/cassandra/poll.js';
import { KaskProcess } from '../harness/kask.js';
import { metric, tally } from '../harness/metrics.js';
import { untilReady } from '../harness/readiness.js';
import { REPOSITORY } from '../harness/repository.js';
import { send } from '../harness/send.js';
import { type Datacenter, DATACENTERS } from './load.js';
import { LogoutRace, type RacedSession, VARIANTS } from './logout-race.js';
import type { Stage } from './stage.js';

const SHIFTED_CLOCK = path.join(REPOSITORY, 'test/harness/shifted-clock.cjs');
/** With 25 s in both directions, a session from before the partition can still be in the future of the process that deletes it. */
const CLOCK_SHIFTS_MS = { eqiad: [25_000, -300], codfw: [2_000, -25_000] };
/** Acknowledged logouts of sessions with the header, in each state of the cluster. */
const LOGOUTS_PER_PHASE = 15;
const TIMED_WRITES = 200;

/**
 * Races logouts against writes and renewals from processes with wrong clocks, while nodes are killed and the datacenters are
 * parted. Sessions that are written with `If-Match: *` stay deleted. Some of the others have to come back: that shows that the
 * scenario can find the fault.
 */
export async function playLogouts(stage: Stage): Promise<void> {
  await stage.untilHealthy();
  await printWriteLatencies(stage);
  const shifted: Record<Datacenter, KaskProcess[]> = { eqiad: [], codfw: [] };
  try {
    for (const datacenter of DATACENTERS)
      for (const shiftMs of CLOCK_SHIFTS_MS[datacenter])
        shifted[datacenter].push(await startWithClock(stage, datacenter, shiftMs));
    await raceAndCheck(stage, {
      eqiad: [...stage.services.eqiad.processes, ...shifted.eqiad],
      codfw: [...stage.services.codfw.processes, ...shifted.codfw],
    });
  } finally {
    await Promise.all([...shifted.eqiad, ...shifted.codfw].map((kask) => kask.kill()));
  }
}

async function startWithClock(stage: Stage, datacenter: Datacenter, shiftMs: number): Promise<KaskProcess> {
  const file = path.join(stage.cluster.directory, `clock${shiftMs}`);
  writeFileSync(file, String(shiftMs));
  const env = { NODE_OPTIONS: `--require=${SHIFTED_CLOCK}`, KASK_TEST_CLOCK_SHIFT_FILE: file };
  const kask = await KaskProcess.start(stage.settingsIn(datacenter), { env });
  await untilReady(kask, 120_000);
  await eventually(async () =>
    expect(await metric(kask, 'kask_clock_offset_seconds')).toBeCloseTo(shiftMs / 1_000, 0),
  );
  return kask;
}

async function raceAndCheck(stage: Stage, processes: Record<Datacenter, KaskProcess[]>): Promise<void> {
  const race = new LogoutRace(processes);
  await raceThroughFailures(stage, race).finally(() => race.stop());
  for (const kask of Object.values(processes).flat())
    await eventually(async () => expect(await metric(kask, 'kask_pending_deletes')).toBe(0));
  await race.checkLogouts();
  await repairReplicas(stage, race.sessions);
  await race.checkLogouts();
  await race.checkKeptSessions();

  const conditional = race.sessions.filter(({ hasHeader }) => hasHeader);
  const plain = race.sessions.filter(({ hasHeader }) => !hasHeader);
  printOutcomes('with If-Match', conditional);
  printOutcomes('without If-Match', plain);
  expect(conditional.filter(({ cameBack }) => cameBack)).toEqual([]);
  expect(race.violations).toEqual([]);
  expect(plain.filter(({ cameBack }) => cameBack)).not.toEqual([]);
}

async function raceThroughFailures(stage: Stage, race: LogoutRace): Promise<void> {
  const { cluster, eqiad, codfw } = stage;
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
  await stage.untilHealthy();
  await untilLogouts(race, ['204']);
  // Without these writes, the partition would have tested nothing.
  expect(older.filter((session) => session.hasHeader && session.writesAfterLogout > 1)).not.toEqual([]);
}

/** All sessions at once would overload the nodes. */
async function raceInGroups(race: LogoutRace, sessions: readonly RacedSession[]): Promise<void> {
  for (let i = 0; i < sessions.length; i += 4)
    await Promise.all(sessions.slice(i, i + 4).map((session) => race.race(session)));
}

async function untilLogouts({ sessions }: LogoutRace, answers: RacedSession['logout'][]): Promise<void> {
  const count = () =>
    sessions.filter(({ hasHeader, logout }) => hasHeader && answers.includes(logout)).length;
  const goal = count() + LOGOUTS_PER_PHASE;
  await eventually(() => expect(count()).toBeGreaterThanOrEqual(goal));
}

/** A read at ALL gives each replica every write that another one has. Hints do the same, but a client cannot see when they are done. */
async function repairReplicas({ eqiad }: Stage, sessions: readonly RacedSession[]): Promise<void> {
  const select = 'SELECT value FROM sessions."values" WHERE key = ?';
  const options = { prepare: true, consistency: types.consistencies.all };
  await withClient(eqiad[1].address, { authentication: true, role: SERVICE_ROLE }, async (client) => {
    for (const { key, logoutIn } of sessions) {
      const { rowLength } = await eventually(() => client.execute(select, [key], options));
      if (logoutIn === undefined) expect({ key, rowLength }).toEqual({ key, rowLength: 1 });
    }
  });
}

function printOutcomes(kind: string, sessions: readonly RacedSession[]): void {
  const answers = Object.entries(tally(sessions.flatMap(({ logout }) => logout ?? [])));
  const count = (matches: (session: RacedSession) => boolean) => sessions.filter(matches).length;
  process.stdout.write(
    `logouts, ${kind}: ${answers.map(([answer, times]) => `${times} × ${answer}`).join(', ')}; ` +
      `${count(({ writesAfterLogout }) => writesAfterLogout > 0)} written after the logout, ` +
      `${count(({ cameBack }) => cameBack)} came back; ${count(({ logout }) => !logout)} not logged out\n`,
  );
}

/** The two kinds of writes alternate, so that other work on the machine delays both alike. */
async function printWriteLatencies({ services }: Stage): Promise<void> {
  const body = Buffer.alloc(2_000);
  const timeWrite = (headers: Record<string, string>) =>
    eventually(async () => {
      const { status, durationMs } = await send(services.eqiad.url('timed'), {
        method: 'PUT',
        headers,
        body,
      });
      expect(status).toBe(201);
      return durationMs;
    });
  const [plain, conditional]: [number[], number[]] = [[], []];
  for (let i = 0; i < TIMED_WRITES; i++) {
    plain.push(await timeWrite({}));
    conditional.push(await timeWrite({ 'if-match': '*' }));
  }
  const p50 = (durations: number[]) => durations.sort((a, b) => a - b)[TIMED_WRITES / 2]?.toFixed(1);
  process.stdout.write(
    `logouts, p50 of a write: ${p50(conditional)} ms with If-Match, ${p50(plain)} ms without ` +
      `(load average ${loadavg()[0]?.toFixed(1)})\n`,
  );
}
