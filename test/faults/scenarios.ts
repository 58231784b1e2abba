import { setTimeout as sleep } from 'node:timers/promises';
import { types } from 'cassandra-driver';
import { untilRefuses, untilServes } from '../harness/cassandra/availability.js';
import type { CassandraNode } from '../harness/cassandra/node.js';
import { metric } from '../harness/monitoring/metrics.js';
import { send } from '../harness/http/send.js';
import { LastWrites } from './last-writes.js';
import { runLogouts } from './logouts.js';
import { PENDING_DELETE } from './report.js';
import { type Note, type Scenario, underLoad } from './scenario.js';
import { forAll, type Testbed } from './testbed.js';
import { withWikiUsers } from './wiki-users.js';

const { localQuorum, quorum } = types.consistencies;
const NODE_FAILURE_MS = 15_000;
/**
 * After this time every node knows that the others are gone, and the short TTLs of `LastWrites` have ended.
 */
const OUTAGE_MS = 30_000;
/** Long enough for the users to meet a write that the local nodes lack. */
const AFTER_RETURN_MS = 15_000;
const NO_FAILURES = { allowed: { eqiad: /^$/, codfw: /^$/ } };
const PENDING_DELETES = { allowed: { eqiad: PENDING_DELETE, codfw: PENDING_DELETE } };
/** Only eqiad has users. Their logouts need both datacenters, but their reads and writes do not. */
const READS_AND_WRITES = { allowed: { eqiad: /^DELETE (202 delete_pending|503 unavailable|504 timeout)$/ } };

/** The simulation is calibrated with the counts that these scenarios print. */
export const CALIBRATION_SCENARIOS: Scenario[] = [
  {
    name: 'pause-then-cut',
    title: 'The local nodes pause, and then the link is cut, while users of a wiki log in, edit and log out',
    run: (testbed) =>
      withWikiUsers(testbed, (useWikiDuring) =>
        underLoad(testbed, READS_AND_WRITES, (note) =>
          useWikiDuring(async () => {
            await pause(testbed, note);
            await cutLink(testbed, 30_000, note);
          }),
        ),
      ),
  },
  {
    name: 'pause-then-remote-dark',
    title: 'The local nodes pause, and then two remote nodes go dark',
    run: (testbed) =>
      underLoad(testbed, READS_AND_WRITES, async (note) => {
        await pause(testbed, note);
        await freeze(testbed.codfw.slice(1), 30_000, note);
      }),
  },
  {
    name: 'cut-in-fallback',
    title: 'The link is cut during a fallback, after the local nodes have caught up',
    run: (testbed) =>
      underLoad(testbed, READS_AND_WRITES, async (note, catchUp) => {
        await freeze(testbed.eqiad, 30_000, note);
        await Promise.all([catchUp(), sleep(25_000)]);
        expect(await testbed.services.eqiad.state()).toBe('remote');
        await cutLink(testbed, 20_000, note);
      }),
  },
  {
    name: 'cut-then-local-dark',
    title: 'Soon after a cut, one local node goes dark, and then a second',
    run: (testbed) =>
      underLoad(testbed, READS_AND_WRITES, async (note, catchUp) => {
        const [, first, second] = testbed.eqiad;
        await cutLink(testbed, 10_000, note);
        await Promise.all([catchUp(), sleep(15_000)]);
        await Promise.all([
          freeze([first], 40_000, note),
          sleep(10_000).then(() => freeze([second], 30_000, note)),
        ]);
      }),
  },
  {
    name: 'one-frozen',
    title: 'One node is frozen',
    run: (testbed) =>
      underLoad(testbed, { ...NO_FAILURES, staysLocal: true }, (note) =>
        freeze(testbed.eqiad.slice(0, 1), NODE_FAILURE_MS, note),
      ),
  },
  {
    name: 'two-frozen',
    title: 'Two of three local nodes are frozen',
    run: (testbed) =>
      underLoad(testbed, PENDING_DELETES, async (note) => {
        await freeze(testbed.eqiad.slice(1), 35_000, note);
        await untilReturned(testbed, note);
      }),
  },
  {
    name: 'datacenters-parted',
    title: 'The network between the nodes of the datacenters fails, and the last write wins',
    run: async (testbed) => {
      const { cluster, eqiad, codfw } = testbed;
      const lastWrites = new LastWrites(testbed);
      await lastWrites.create();
      await underLoad(testbed, PENDING_DELETES, async (note) => {
        await cluster.partition(eqiad, codfw);
        note('nodes parted');
        await expectPendingDelete(testbed);
        await lastWrites.write('parted');
        await sleep(OUTAGE_MS);
        await cluster.heal();
        note('healed');
        await lastWrites.write('healed');
        await forAll(cluster.nodes, (node) => untilServes(node, quorum));
      });
      await lastWrites.check();
    },
  },
  {
    name: 'three-killed',
    title: 'All local nodes are killed, and return',
    run: (testbed) =>
      underLoad(testbed, PENDING_DELETES, async (note) => {
        const { cluster, eqiad, services } = testbed;
        await forAll(eqiad, (node) => cluster.kill(node));
        note('nodes killed');
        await services.eqiad.untilIn('remote');
        await expectPendingDelete(testbed);
        await sleep(NODE_FAILURE_MS);
        note('nodes start');
        await testbed.restart(eqiad);
        note('nodes serve');
        await untilReturned(testbed, note);
      }),
  },
];

/** The simulation cannot show these: they depend on the real driver, on authentication, or on clocks. */
export const OTHER_SCENARIOS: Scenario[] = [
  {
    name: 'unavailable-coordinator',
    title: 'A coordinator answers Unavailable',
    run: (testbed) =>
      underLoad(testbed, NO_FAILURES, async () => {
        const { cluster, eqiad, codfw } = testbed;
        await cluster.partition(eqiad.slice(0, 1), [...eqiad.slice(1), ...codfw]);
        await untilRefuses(eqiad[0], localQuorum);
        await sleep(NODE_FAILURE_MS);
        await cluster.heal();
      }),
  },
  { name: 'logouts', title: 'A closed session stays deleted while pages write it', run: runLogouts },
  {
    name: 'other-addresses',
    title: 'Nodes return with other addresses, one after the other',
    run: async (testbed) => {
      const { cluster, eqiad, services } = testbed;
      await underLoad(testbed, NO_FAILURES, async () => {
        for (const node of eqiad) {
          await cluster.terminate(node);
          await cluster.restartElsewhere(node);
          await testbed.untilHealthy();
        }
        await sleep(NODE_FAILURE_MS);
      });
      expect(await metric(services.eqiad.processes[0]!, 'kask_cassandra_hosts_up')).toBe(
        cluster.nodes.length,
      );
    },
  },
];

/** Freezes the local nodes for long enough to count as silent, and waits for the next fault. */
async function pause({ eqiad }: Testbed, note: Note): Promise<void> {
  await freeze(eqiad, 2_000, note);
  await sleep(12_000);
}

async function freeze(nodes: readonly CassandraNode[], durationMs: number, note: Note): Promise<void> {
  const names = nodes.map(({ name }) => name).join(', ');
  for (const node of nodes) node.freeze();
  note(`${names} frozen`);
  await sleep(durationMs);
  for (const node of nodes) node.thaw();
  note(`${names} thawed`);
}

/** Neither the nodes nor the services reach the other datacenter. */
async function cutLink({ cluster, eqiad, codfw }: Testbed, durationMs: number, note: Note): Promise<void> {
  await cluster.partition(eqiad, codfw, { withClients: true });
  note('link cut');
  await sleep(durationMs);
  await cluster.heal();
  note('link healed');
}

/** Checks that a delete is not acknowledged while one datacenter cannot take part in it. */
async function expectPendingDelete({ services }: Testbed): Promise<void> {
  const { status, body } = await send(services.eqiad.url('absent'), { method: 'DELETE' });
  expect([status, body.toString()]).toEqual([202, expect.stringContaining('/errors/delete_pending')]);
}

async function untilReturned(testbed: Testbed, note: Note): Promise<void> {
  await testbed.untilReturned();
  note('Kask uses its local nodes');
  await sleep(AFTER_RETURN_MS);
}
