import { setTimeout as sleep } from 'node:timers/promises';
import { types } from 'cassandra-driver';
import { untilRefuses } from '../harness/cassandra/availability.js';
import { send } from '../harness/http/send.js';
import { scrape, tally } from '../harness/monitoring/metrics.js';
import { eventually, patiently } from '../harness/poll.js';
import { Load, type Sample, WRONG_ANSWER } from './load.js';
import { describeCounts, PENDING_DELETE, percentile } from './scenario.js';
import { forAll, restart } from './scenarios.js';
import { ServicePool } from './service-pool.js';
import type { Testbed } from './testbed.js';
import { runReturningWikiUsers } from './wiki-users.js';

/** The load has 7 % misses, and Kask confirms five a second. */
const USUAL = { perSecond: 20, requests: 600 };
/** Creates about 30 sessions, ends 15, and changes most of the others. */
const OUTAGE = { perSecond: 50, requests: 1_500 };
const AFTER_RETURN = { perSecond: 20, requests: 1_000 };
/** About what two cores serve. At twice this rate, the clients leave the nodes no CPU time, with or without second reads. */
const OVERLOAD = { perSecond: 350, requests: 10_000 };
const MISSES = { perSecond: 300, requests: 4_500 };
const QUIET_MINUTES = 10;
const STALE_HIT = /^GET (older value|alive after its logout)$/;

/** Scenarios of ADR 0026. Each has clients of its own, because they change their datacenter. */
export const BEHIND_SCENARIOS: { name: string; title: string; run: (testbed: Testbed) => Promise<void> }[] = [
  {
    name: 'behind-after-cut',
    title: 'Users return to a datacenter that was cut off, before its hints arrive',
    run: returningUsers(async (testbed, users) => {
      await testbed.services.eqiad.untilRemoteHasCaughtUp();
      await cutDuring(testbed, async () => void (await users.visit(testbed.services.codfw, OUTAGE)));
    }),
  },
  {
    name: 'behind-after-power-loss',
    title: 'Users return to a new process in a datacenter that lost power, before its hints arrive',
    run: returningUsers(async (testbed, users) => {
      const { cluster, eqiad, services } = testbed;
      await services.eqiad.crash();
      await forAll(eqiad, (node) => cluster.kill(node));
      await users.visit(services.codfw, OUTAGE);
      // Only the hints have the logouts now.
      await services.codfw.startAnew();
      await restart(testbed, eqiad);
      await testbed.untilHealthy();
      await services.eqiad.startAnew();
    }),
  },
  {
    name: 'behind-after-fallback',
    title: 'A fallback ends before the hints arrive',
    run: returningUsers(async (testbed, users) => {
      const { cluster, eqiad, services } = testbed;
      await services.eqiad.untilRemoteHasCaughtUp();
      for (const node of eqiad) cluster.freeze(node);
      await users.visit(services.eqiad, OUTAGE);
      await forAll(eqiad, (node) => cluster.kill(node));
      await restart(testbed, eqiad);
      await testbed.untilHealthy();
    }),
  },
  {
    name: 'behind-with-wiki',
    title: 'A login and a logout during an outage hold in the returned datacenter, before its hints arrive',
    run: async (testbed) => {
      await testbed.withoutHints(() => runReturningWikiUsers(testbed));
      expect((await printSecondReads(testbed.services.eqiad)).missed_write).toBeGreaterThan(0);
    },
  },
  {
    name: 'behind-and-cut',
    title: 'The network between the datacenters fails while all reads are confirmed',
    run: whileBehind(async (testbed, users) => {
      await testbed.cluster.partition(testbed.eqiad, testbed.codfw);
      const samples = await users.visit(testbed.services.eqiad, OUTAGE);
      await testbed.cluster.heal();
      expect(failuresIn(samples)).toEqual([]);
    }),
  },
  {
    name: 'behind-and-frozen',
    title: 'A remote node is frozen while all reads are confirmed',
    run: whileBehind(async ({ cluster, codfw, services }, users) => {
      cluster.freeze(codfw[0]);
      const samples = await users.visit(services.eqiad, OUTAGE);
      cluster.thaw(codfw[0]);
      expect(failuresIn(samples)).toEqual([]);
    }),
  },
  {
    name: 'behind-and-overloaded',
    title: 'The nodes are overloaded while all reads are confirmed',
    run: whileBehind((testbed, users) =>
      withAndWithoutSecondReads(testbed, async (pool) => {
        const failures = failuresIn(await users.visit(pool, OVERLOAD));
        expect(failures.filter((failure) => WRONG_ANSWER.test(failure))).toEqual([]);
      }),
    ),
  },
  {
    name: 'many-misses',
    title: 'A new process gets 300 misses a second',
    run: async (testbed) => {
      await testbed.services.eqiad.startAnew();
      await withAndWithoutSecondReads(testbed, sendMisses);
      const { same, skipped } = await printSecondReads(testbed.services.eqiad);
      expect(same).toBeGreaterThan(0);
      expect(skipped).toBeGreaterThan(same!);
    },
  },
  {
    name: 'quiet-day',
    title: 'Writes and reads of the same keys in both datacenters are no sign that nodes are behind',
    run: async (testbed) => {
      let races = 0;
      // Only a new process makes second reads at all.
      for (let minute = 0; minute < QUIET_MINUTES; minute++) {
        await forAll(testbed.pools, (pool) => pool.startAnew());
        const end = performance.now() + 60_000;
        while (performance.now() < end) await Promise.all([raceWriteAndRead(testbed), sleep(250)]);
        for (const pool of testbed.pools) {
          const { missed_write, recent_write = 0 } = await printSecondReads(pool);
          expect(missed_write).toBe(0);
          races += recent_write;
        }
      }
      expect(races).toBeGreaterThan(0);
    },
  },
];

/** A checked load that can move between pools. */
class Users {
  private constructor(
    private readonly load: Load,
    private readonly samples: Sample[],
  ) {}

  /** Resolves when every replica has their sessions. */
  static async logIn(testbed: Testbed): Promise<Users> {
    const samples: Sample[] = [];
    const load = new Load('eqiad', testbed.services.eqiad, samples);
    await load.createSessions();
    await testbed.repairReplicas([...load.latest.keys()].map((key) => ({ key })));
    return new Users(load, samples);
  }

  async visit(pool: ServicePool, { perSecond, requests }: typeof USUAL): Promise<Sample[]> {
    this.samples.length = 0;
    this.load.services = pool;
    this.load.start(perSecond);
    await eventually(() => expect(this.samples.length).toBeGreaterThanOrEqual(requests));
    await this.load.stop();
    printSamples(this.samples);
    return [...this.samples];
  }
}

/** After the outage, no live session is absent in eqiad. Once Kask has found a missed write, no answer is outdated either. */
function returningUsers(outage: (testbed: Testbed, users: Users) => Promise<void>) {
  return (testbed: Testbed) =>
    testbed.withoutHints(async () => {
      const pool = testbed.services.eqiad;
      const users = await Users.logIn(testbed);
      await outage(testbed, users);
      const samples = await users.visit(pool, AFTER_RETURN);
      await printSecondReads(pool);
      const noticedAt = behindSince(pool);
      const isExcused = ({ at, failure = '' }: Sample) => at <= (noticedAt ?? 0) && STALE_HIT.test(failure);
      expect(failuresIn(samples.filter((sample) => !isExcused(sample)))).toEqual([]);
      expect(noticedAt).toBeDefined();
    });
}

/** Runs an action in the minute after the process in eqiad has found a missed write. */
function whileBehind(action: (testbed: Testbed, users: Users) => Promise<void>) {
  return (testbed: Testbed) =>
    testbed.withoutHints(async () => {
      const { eqiad, codfw } = testbed.services;
      const users = await Users.logIn(testbed);
      const key = `missed${Math.random()}`;
      await cutDuring(testbed, async () => {
        await send(codfw.url(key), { method: 'PUT', body: 'value' });
        await users.visit(eqiad, USUAL);
      });
      await patiently(async () => expect((await send(eqiad.url(key))).status).toBe(200), 30_000);
      expect(behindSince(eqiad)).toBeDefined();
      await action(testbed, users);
      await printSecondReads(eqiad);
    });
}

/** Resolves when the nodes see each other again, and a logout reaches both datacenters. */
async function cutDuring(testbed: Testbed, action: () => Promise<void>): Promise<void> {
  const { cluster, eqiad, codfw, services } = testbed;
  await cluster.partition(eqiad, codfw);
  try {
    await action();
    await forAll(codfw, (node) => untilRefuses(node, types.consistencies.quorum));
  } finally {
    await cluster.heal();
  }
  await testbed.untilHealthy();
  // Kask notices the end of the cut with its next probe.
  const { same } = await secondReads(services.eqiad);
  await patiently(async () => {
    await send(services.eqiad.url('absent'));
    expect((await secondReads(services.eqiad)).same).toBeGreaterThan(same!);
  }, 30_000);
}

async function withAndWithoutSecondReads(
  testbed: Testbed,
  action: (pool: ServicePool) => Promise<void>,
): Promise<void> {
  await action(testbed.services.eqiad);
  await testbed.untilHealthy();
  process.stdout.write('with remote_fallback: false, for comparison:\n');
  const pool = new ServicePool(() => testbed.settingsIn('eqiad', { remote_fallback: false }));
  try {
    await pool.startAnew();
    await action(pool);
  } finally {
    await pool.kill();
  }
}

async function sendMisses(pool: ServicePool): Promise<void> {
  const samples = await Promise.all(
    Array.from({ length: MISSES.requests }, async (_, i): Promise<Sample> => {
      await sleep((i * 1_000) / MISSES.perSecond);
      const at = performance.now();
      const { status, durationMs } = await send(pool.url(`absent${i}`));
      return { at, durationMs, datacenter: 'eqiad', failure: status === 404 ? undefined : `GET ${status}` };
    }),
  );
  printSamples(samples);
  expect(failuresIn(samples)).toEqual([]);
}

/** Reads a key in one datacenter while the other one creates, renews and deletes it. */
async function raceWriteAndRead({ services: { eqiad, codfw } }: Testbed): Promise<void> {
  const key = `raced${Math.floor(Math.random() * 50)}`;
  const [reader, writer] = Math.random() < 0.5 ? [eqiad, codfw] : [codfw, eqiad];
  for (const request of [{ method: 'PUT', body: 'value' }, { method: 'PATCH' }, { method: 'DELETE' }])
    await Promise.all([send(reader.url(key)), send(writer.url(key), request)]);
}

/** Returns since when the process confirms all reads, by `performance.now()`. */
function behindSince({ processes: [kask] }: ServicePool): number | undefined {
  const line = kask!.logs().findLast(({ msg }) => msg.includes('confirming all reads'));
  return line?.level === 'WARNING' ? Date.parse(String(line.time)) - performance.timeOrigin : undefined;
}

async function secondReads({ processes: [kask] }: ServicePool): Promise<Partial<Record<string, number>>> {
  const lines = (await scrape(kask!)).matchAll(
    /^kask_cassandra_second_reads_total{outcome="(\w+)"} (\d+)$/gm,
  );
  return Object.fromEntries([...lines].map(([, outcome, count]) => [outcome!, Number(count)]));
}

async function printSecondReads(pool: ServicePool): ReturnType<typeof secondReads> {
  const counts = await secondReads(pool);
  print(`second reads ${JSON.stringify(counts)}`);
  return counts;
}

function printSamples(samples: readonly Sample[]): void {
  const latencies = [50, 90, 99].map((each) => `p${each} ${percentile(each, samples).toFixed(0)} ms`);
  print(`${describeCounts(samples)}, ${latencies.join(', ')} ${JSON.stringify(tally(failuresIn(samples)))}`);
}

function print(line: string): void {
  const [, name] = /\((.+)\)$/.exec(expect.getState().currentTestName ?? '') ?? [];
  process.stdout.write(`${name}: ${line}\n`);
}

function failuresIn(samples: readonly Sample[]): string[] {
  return samples.flatMap(({ failure }) => failure ?? []).filter((failure) => !PENDING_DELETE.test(failure));
}
