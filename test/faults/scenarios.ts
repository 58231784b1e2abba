import { setTimeout as sleep } from 'node:timers/promises';
import { types } from 'cassandra-driver';
import { untilRefuses, untilServes } from '../harness/cassandra/availability.js';
import type { CassandraNode } from '../harness/cassandra/node.js';
import { metric } from '../harness/monitoring/metrics.js';
import { send } from '../harness/http/send.js';
import { LastWrites } from './last-writes.js';
import { Load, type Sample } from './load.js';
import { describeCounts, NO_FAILURE, PENDING_DELETE, type Scenario } from './scenario.js';
import { ServicePool } from './service-pool.js';
import type { Testbed } from './testbed.js';

const { all, localQuorum, quorum } = types.consistencies;
const NODE_FAILURE_MS = 15_000;
/** After this time every node knows that the others are gone. */
const OUTAGE_MS = 40_000;
/** The load on a process without the fallback, whose answers are only counted. */
const COMPARED_PER_SECOND = 10;
const PROCESSES = 2;
/** Requests between two replacements, like `minReadySeconds`. The nodes share two cores with the start, and have to catch up. */
const CATCH_UP_REQUESTS = 600;
/** Time to replace all processes before sessions are written to another table. */
const MOVE_MS = 40_000;
const NO_FAILURES = { eqiad: NO_FAILURE, codfw: NO_FAILURE };
const PENDING_DELETES = { eqiad: PENDING_DELETE, codfw: PENDING_DELETE };
/** Longer than the second after which nodes count as silent. */
const PAUSE_MS = 2_000;

let lastWrites: LastWrites;

/** Scenarios that are part of `npm run test:all`. */
export const DEFAULT_SCENARIOS = [
  'behind-after-power-loss',
  'one-frozen',
  'two-frozen',
  'unavailable-coordinator',
  'three-killed',
  'datacenters-parted',
];

export const SCENARIOS: Scenario[] = [
  {
    name: 'one-killed',
    title: 'One node is killed',
    prepare: untilRemoteHasCaughtUp,
    staysLocal: true,
    fail: ({ cluster, eqiad }) => cluster.kill(eqiad[0]),
    lastsMs: NODE_FAILURE_MS,
    repair: ({ cluster, eqiad }) => cluster.restart(eqiad[0]),
    verify: (testbed) => testbed.expectLatestValues(),
    allowed: NO_FAILURES,
  },
  {
    name: 'two-killed',
    title: 'Two of three local nodes are killed, and return',
    ...localOutage(({ eqiad }) => eqiad.slice(1)),
    allowed: PENDING_DELETES,
  },
  {
    name: 'one-frozen',
    title: 'One node is frozen',
    prepare: untilRemoteHasCaughtUp,
    staysLocal: true,
    fail: ({ cluster, eqiad }) => Promise.resolve(cluster.freeze(eqiad[0])),
    lastsMs: NODE_FAILURE_MS,
    repair: ({ cluster, eqiad }) => Promise.resolve(cluster.thaw(eqiad[0])),
    verify: (testbed) => testbed.expectLatestValues(),
    allowed: NO_FAILURES,
  },
  {
    name: 'service-paused',
    title: 'The process of the service pauses three times',
    prepare: untilRemoteHasCaughtUp,
    staysLocal: true,
    fail: async (testbed) => {
      const [kask] = testbed.services.eqiad.processes;
      for (let i = 0; i < 3; i++) {
        kask!.signal('SIGSTOP');
        await sleep(PAUSE_MS);
        kask!.signal('SIGCONT');
        await testbed.untilRequests(CATCH_UP_REQUESTS / 2);
      }
    },
  },
  {
    name: 'two-frozen',
    title: 'Two of three local nodes are frozen',
    prepare: untilRemoteHasCaughtUp,
    fail: (testbed) => freeze(testbed, testbed.eqiad.slice(1), 35_000),
    repair: untilReturned,
    verify: (testbed) => testbed.expectLatestValues(),
    allowed: PENDING_DELETES,
  },
  {
    name: 'three-frozen',
    title: 'All local nodes lose power: they are frozen, and later killed and restarted',
    prepare: untilRemoteHasCaughtUp,
    fail: ({ cluster, eqiad }) => Promise.resolve(eqiad.forEach((node) => cluster.freeze(node))),
    lastsMs: OUTAGE_MS,
    repair: async (testbed) => {
      await forAll(testbed.eqiad, (node) => testbed.cluster.kill(node));
      await restart(testbed, testbed.eqiad);
      await untilReturned(testbed);
    },
    verify: (testbed) => testbed.expectLatestValues(),
    allowed: PENDING_DELETES,
  },
  {
    name: 'frozen-at-full-load',
    title: 'All local nodes are frozen at 110 requests a second, the load of a pod in production',
    prepare: async (testbed) => {
      await untilRemoteHasCaughtUp(testbed);
      await testbed.setRates([110, 10]);
    },
    fail: (testbed) => freeze(testbed, testbed.eqiad, OUTAGE_MS),
    repair: async (testbed) => {
      await testbed.setRates();
      await untilReturned(testbed);
    },
    verify: (testbed) => testbed.expectLatestValues(),
    allowed: PENDING_DELETES,
  },
  {
    name: 'remote-catching-up',
    title: 'The remote nodes return from an outage, and then the local ones pause',
    prepare: untilRemoteHasCaughtUp,
    staysLocal: true,
    fail: async (testbed) => {
      await forAll(testbed.codfw, (node) => testbed.cluster.kill(node));
      await restart(testbed, testbed.codfw);
      await freeze(testbed, testbed.eqiad, PAUSE_MS);
    },
    repair: untilReturned,
    verify: (testbed) => testbed.expectLatestValues(),
  },
  {
    name: 'unavailable-coordinator',
    title: 'A coordinator answers Unavailable',
    fail: async ({ cluster, eqiad, codfw }) => {
      await cluster.partition(eqiad.slice(0, 1), [...eqiad.slice(1), ...codfw]);
      await untilRefuses(eqiad[0], localQuorum);
    },
    lastsMs: NODE_FAILURE_MS,
    repair: ({ cluster }) => cluster.heal(),
    verify: (testbed) => testbed.expectLatestValues(),
    allowed: NO_FAILURES,
  },
  {
    name: 'three-killed',
    title: 'All local nodes are killed, and return',
    ...localOutage(({ eqiad }) => eqiad),
    allowed: PENDING_DELETES,
  },
  {
    name: 'datacenters-parted',
    title: 'The network between the datacenters fails, and the last write wins',
    prepare: (testbed) => (lastWrites = new LastWrites(testbed)).create(),
    fail: async (testbed) => {
      await testbed.cluster.partition(testbed.eqiad, testbed.codfw);
      await expectPendingDelete(testbed);
      await lastWrites.write('parted');
    },
    lastsMs: OUTAGE_MS,
    repair: async ({ cluster }) => {
      await cluster.heal();
      await lastWrites.write('healed');
      await forAll(cluster.nodes, (node) => untilServes(node, quorum));
    },
    verify: () => lastWrites.check(),
    allowed: PENDING_DELETES,
  },
  {
    name: 'node-restarted',
    title: 'One node is restarted',
    fail: (testbed) => restartInOrder(testbed, testbed.eqiad.slice(0, 1)),
    allowed: NO_FAILURES,
  },
  {
    name: 'nodes-restarted',
    title: 'All nodes are restarted, one after the other',
    fail: (testbed) => restartInOrder(testbed, testbed.cluster.nodes),
    allowed: NO_FAILURES,
  },
  {
    name: 'service-restarted',
    title: 'The processes of the service are replaced, one after the other',
    prepare: (testbed) =>
      inTurn(testbed.pools, async (pool) => {
        while (pool.processes.length < PROCESSES) await pool.start();
        await pool.untilReady();
        await testbed.untilRequests(CATCH_UP_REQUESTS);
      }),
    fail: (testbed) =>
      inTurn(testbed.pools, async (pool) => {
        for (const kask of [...pool.processes]) {
          await pool.stop(kask);
          await pool.startPolitely();
          await pool.untilReady();
          await testbed.untilRequests(CATCH_UP_REQUESTS);
        }
      }),
    verify: ({ pools }) =>
      forAll(pools, async (pool) => {
        for (const kask of pool.processes.slice(1)) await pool.stop(kask);
      }),
    allowed: NO_FAILURES,
  },
  {
    name: 'all-down',
    title: 'All nodes are killed',
    fail: killAll,
    lastsMs: NODE_FAILURE_MS,
    repair: (testbed) => restart(testbed, testbed.cluster.nodes),
  },
  {
    name: 'service-first',
    title: 'The service starts before Cassandra',
    // A process that ends while all nodes are down loses its pending deletes (ADR 0006).
    fail: (testbed) =>
      testbed.allowLostDeletes(async () => {
        await killAll(testbed);
        await forAll(testbed.pools, async (pool) => {
          const [previous] = pool.processes;
          await pool.start();
          if (previous) await pool.stop(previous);
        });
      }),
    lastsMs: NODE_FAILURE_MS,
    repair: (testbed) => restart(testbed, testbed.cluster.nodes),
  },
  {
    name: 'other-addresses',
    title: 'Nodes return with other addresses, one after the other',
    fail: async (testbed) => {
      for (const node of testbed.eqiad) {
        await testbed.cluster.terminate(node);
        await testbed.cluster.restartElsewhere(node);
        await testbed.untilHealthy();
      }
    },
    lastsMs: NODE_FAILURE_MS,
    verify: async ({ services, cluster }) => {
      for (const kask of services.eqiad.processes)
        expect(await metric(kask, 'kask_cassandra_hosts_up')).toBe(cluster.nodes.length);
    },
    allowed: NO_FAILURES,
  },
  {
    name: 'namespace-moved',
    title: 'Sessions move to another table and become encrypted while nodes are killed',
    fail: async (testbed) => {
      // One replica in codfw forwards each write to the others. Until eqiad has noticed that it is dead, those writes arrive only
      // as hints, and a fallback would miss them (ADR 0025).
      await testbed.cluster.kill(testbed.codfw[0]);
      await forAll(testbed.eqiad, (node) => untilRefuses(node, all));
      await testbed.untilReplicated();
      const until = Date.now() + MOVE_MS;
      testbed.moveSessions(until);
      await testbed.cluster.kill(testbed.eqiad[0]);
      await inTurn(testbed.pools, async (pool) => {
        const previous = [...pool.processes];
        await pool.startPolitely();
        await pool.untilReady();
        await forAll(previous, (kask) => pool.stop(kask));
      });
      // Every process must know the new place before the first one writes there.
      expect(Date.now()).toBeLessThan(until);
      await sleep(until - Date.now() - NODE_FAILURE_MS / 5);
      await testbed.cluster.kill(testbed.eqiad[1]);
      await sleep(NODE_FAILURE_MS);
    },
    // Two nodes in codfw serve both datacenters by now. Several starts at once would take their CPU time.
    repair: async (testbed) => {
      await inTurn(testbed.eqiad.slice(0, 2), (node) => restart(testbed, [node]));
      await testbed.services.eqiad.untilUsing('local');
      await restart(testbed, testbed.codfw.slice(0, 1));
    },
    verify: async (testbed) => {
      await testbed.expectLatestValues();
      const moved = await testbed.cluster.execute('SELECT key FROM sessions.moved LIMIT 1');
      expect(moved.rowLength).toBe(1);
    },
    allowed: { codfw: PENDING_DELETE },
  },
];

/**
 * Kills nodes in eqiad, restarts them, and ends when the service uses them again. A further
 * process with `remote_fallback: false` serves other sessions, for comparison.
 */
function localOutage(
  nodesOf: (testbed: Testbed) => readonly CassandraNode[],
): Omit<Scenario, 'name' | 'title'> {
  const compared: Sample[] = [];
  let pool: ServicePool;
  let load: Load;
  return {
    prepare: async (testbed) => {
      pool = new ServicePool(() => testbed.settingsIn('eqiad', { remote_fallback: false }));
      await pool.startPolitely();
      await pool.untilReady();
      load = new Load('eqiad', pool, compared);
      await load.createSessions();
      compared.length = 0;
      load.start(COMPARED_PER_SECOND);
      await testbed.untilRequests(CATCH_UP_REQUESTS);
      await untilRemoteHasCaughtUp(testbed);
    },
    fail: async (testbed) => {
      await forAll(nodesOf(testbed), (node) => testbed.cluster.kill(node));
      await testbed.services.eqiad.untilUsing('remote');
      await expectPendingDelete(testbed);
    },
    lastsMs: NODE_FAILURE_MS,
    repair: async (testbed) => {
      await restart(testbed, nodesOf(testbed));
      await untilReturned(testbed);
      await load.stop();
      await pool.kill();
      process.stdout.write(`eqiad with remote_fallback: false: ${describeCounts(compared)}\n`);
    },
    verify: (testbed) => testbed.expectLatestValues(),
  };
}

/** Checks that a delete is not acknowledged while one datacenter cannot take part in it. */
async function expectPendingDelete({ services }: Testbed): Promise<void> {
  const { status, body } = await send(services.eqiad.url('absent'), { method: 'DELETE' });
  expect([status, body.toString()]).toEqual([202, expect.stringContaining('/errors/delete_pending')]);
}

function untilRemoteHasCaughtUp({ services }: Testbed): Promise<void> {
  return services.eqiad.untilRemoteHasCaughtUp();
}

/** Resolves when the service has used its local nodes again for long enough to meet a write that they lack. */
async function untilReturned(testbed: Testbed): Promise<void> {
  await forAll(testbed.pools, (pool) => pool.untilUsing('local'));
  await testbed.untilRequests(CATCH_UP_REQUESTS);
}

async function freeze(
  { cluster }: Testbed,
  nodes: readonly CassandraNode[],
  durationMs: number,
): Promise<void> {
  for (const node of nodes) cluster.freeze(node);
  await sleep(durationMs);
  for (const node of nodes) cluster.thaw(node);
}

async function killAll({ cluster }: Testbed): Promise<void> {
  await forAll(cluster.nodes, (node) => cluster.kill(node));
}

/** Resolves when the nodes have a quorum again. */
export async function restart({ cluster }: Testbed, nodes: readonly CassandraNode[]): Promise<void> {
  await forAll(nodes, (node) => cluster.restart(node));
  await forAll(nodes, (node) => untilServes(node, localQuorum));
}

async function restartInOrder(testbed: Testbed, nodes: readonly CassandraNode[]): Promise<void> {
  for (const node of nodes) {
    await testbed.cluster.terminate(node);
    await testbed.cluster.restart(node);
    await testbed.untilHealthy();
  }
}

export async function forAll<T>(items: readonly T[], act: (item: T) => Promise<void>): Promise<void> {
  await Promise.all(items.map(act));
}

/** For starts of the service: each takes a core for seconds, and the nodes need the other one. */
async function inTurn<T>(items: readonly T[], act: (item: T) => Promise<void>): Promise<void> {
  for (const item of items) await act(item);
}
