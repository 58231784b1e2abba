import { types } from 'cassandra-driver';
import { untilRefuses } from '../harness/cassandra/availability.js';
import { send } from '../harness/http/send.js';
import { scrape, tally } from '../harness/monitoring/metrics.js';
import { patiently } from '../harness/poll.js';
import { type Sample, WRONG_ANSWER } from './load.js';
import { PENDING_DELETE, print } from './report.js';
import type { Scenario } from './scenario.js';
import { ServicePool } from './service-pool.js';
import { forAll, type Testbed } from './testbed.js';
import { Users } from './users.js';

/** Creates about 30 sessions, ends 15, and changes most of the others. */
const OUTAGE = { perSecond: 50, requests: 1_500 };
const AFTER_RETURN = { perSecond: 20, requests: 1_000 };
/**
 * The share of the measured capacity that is offered. The rest is a margin for a machine whose speed varies.
 */
const HIGH_LOAD = 0.8;
const HIGH_LOAD_SECONDS = 8;
const CAPACITY_REQUESTS = 2_000;
/** Lets Node.js compile the code of a process. */
const WARM_UP = { perSecond: 100, requests: 2_000 };
/** The share of requests that a pause of the machine can fail in one run and not in another. */
const NOISE = 0.01;
const STALE_HIT = /^GET (older value|alive after its logout)$/;

/**
 * Scenarios of docs/change/failover.md#second-reads. The simulation is calibrated with the counts that they
 * print.
 */
export const BEHIND_SCENARIOS: Scenario[] = [
  {
    name: 'behind-after-cut',
    title: 'Users return to a datacenter that was cut off, before its hints arrive',
    run: returningUsers(async (testbed, users) => {
      // A new process would confirm its reads even without the cut.
      await users.settle();
      users.moveTo('codfw');
      await cutDuring(testbed, () => users.visit(OUTAGE, 'codfw, in the cut'));
    }),
  },
  {
    name: 'behind-and-overloaded',
    title: 'Second reads fail no load that the nodes sustain without them',
    run: (testbed) => testbed.withoutHints(() => compareHighLoads(testbed)),
  },
  {
    name: 'behind-after-power-loss',
    title: 'Users return to a new process in a datacenter that lost power, before its hints arrive',
    run: returningUsers(async (testbed, users) => {
      const { cluster, eqiad, services, references } = testbed;
      await services.eqiad.crash();
      await references?.eqiad.crash();
      await forAll(eqiad, (node) => cluster.kill(node));
      users.moveTo('codfw');
      const failures = failuresIn(await users.visit(OUTAGE, 'codfw, in the outage'));
      // Only logouts need the lost datacenter.
      expect(failures.filter((failure) => !/^DELETE 50[34]/.test(failure))).toEqual([]);
      // Only the journal and the hints have the logouts now.
      await services.codfw.startAnew();
      await testbed.restart(eqiad);
      await testbed.untilHealthy();
      await services.eqiad.startAnew();
      await references?.eqiad.startAnew();
    }),
  },
];

/**
 * After the outage, no request in eqiad fails and no session is absent. Only a hit that Kask skips on busy
 * nodes can be outdated.
 */
function returningUsers(outage: (testbed: Testbed, users: Users) => Promise<void>) {
  return (testbed: Testbed) =>
    testbed.withoutHints(async () => {
      const users = await Users.logIn(testbed, 'eqiad');
      await testbed.repairReplicas(users.sessions);
      await outage(testbed, users);
      users.moveTo('eqiad');
      const before = await secondReads(testbed);
      const samples = await users.visit(AFTER_RETURN, 'eqiad, after the return');
      const after = await secondReads(testbed);
      print(`second reads before ${JSON.stringify(before)}, after ${JSON.stringify(after)}`);
      const failures = failuresIn(samples);
      expect(tally(failures.filter((failure) => !STALE_HIT.test(failure)))).toEqual({});
      expect(failures.length).toBeLessThanOrEqual(after.skipped! - before.skipped!);
      expect(after.missed_write).toBeGreaterThan(before.missed_write!);
    });
}

/** Offers the same load to a process that has found a missed write, and to one that makes no second reads. */
async function compareHighLoads(testbed: Testbed): Promise<void> {
  const { eqiad: confirming, codfw } = testbed.services;
  const plain = new ServicePool(() => testbed.settingsIn('eqiad', { remote_fallback: false }));
  try {
    await plain.startAnew();
    const users = await Users.logIn(testbed, 'eqiad', false);
    users.load.service = plain;
    // The first round only warms the process up.
    await users.load.measureCapacity(CAPACITY_REQUESTS);
    const perSecond = Math.round(HIGH_LOAD * (await users.load.measureCapacity(CAPACITY_REQUESTS)));
    const highLoad = { perSecond, requests: perSecond * HIGH_LOAD_SECONDS };

    const key = `missed${Math.random()}`;
    await cutDuring(testbed, async () => {
      await send(codfw.url(key), { method: 'PUT', body: 'value' });
      users.load.service = confirming;
      await users.visit(WARM_UP);
    });
    await patiently(async () => expect((await send(confirming.url(key))).status).toBe(200), 30_000);

    const failed = { with: 0, without: 0 };
    // In this order, neither process gains if the nodes become faster or slower.
    for (const kind of ['without', 'with', 'with', 'without'] as const) {
      if (kind === 'with') expect(await confirming.state()).toBe('catching_up');
      users.load.service = kind === 'with' ? confirming : plain;
      const failures = failuresIn(await users.visit(highLoad, `${perSecond} a second ${kind} second reads`));
      expect(failures.filter((failure) => WRONG_ANSWER.test(failure))).toEqual([]);
      failed[kind] += failures.length;
      await testbed.untilNodesServe();
    }
    print(`second reads ${JSON.stringify(await secondReads(testbed))}`);
    expect(failed.with).toBeLessThanOrEqual(failed.without + NOISE * 2 * highLoad.requests);
  } finally {
    await plain.kill();
  }
}

/**
 * Parts the nodes of the datacenters. Resolves when they see each other again, and Kask in eqiad makes second
 * reads.
 */
async function cutDuring(testbed: Testbed, action: () => Promise<unknown>): Promise<void> {
  const { cluster, eqiad, codfw, services } = testbed;
  await cluster.partition(eqiad, codfw);
  await action();
  await forAll(codfw, (node) => untilRefuses(node, types.consistencies.quorum));
  await cluster.heal();
  await testbed.untilHealthy();
  // Kask notices the end of the cut with its next replication check.
  const { same } = await secondReads(testbed);
  await patiently(async () => {
    await send(services.eqiad.url('absent'));
    expect((await secondReads(testbed)).same).toBeGreaterThan(same!);
  }, 30_000);
}

/** Returns the second reads of the process in eqiad, by outcome. */
async function secondReads({ services }: Testbed): Promise<Partial<Record<string, number>>> {
  const metrics = await scrape(services.eqiad.processes[0]!);
  const lines = metrics.matchAll(/^kask_cassandra_second_reads_total{outcome="(\w+)"} (\d+)$/gm);
  return Object.fromEntries([...lines].map(([, outcome, count]) => [outcome!, Number(count)]));
}

function failuresIn(samples: readonly Sample[]): string[] {
  return samples.flatMap(({ failure }) => failure ?? []).filter((failure) => !PENDING_DELETE.test(failure));
}
