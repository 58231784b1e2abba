import { FIRST_ROW, tilesOf, withVariables } from '../harness/monitoring/dashboard.js';
import { TILES } from '../harness/monitoring/expected-tiles.js';
import { Prometheus } from '../harness/monitoring/prometheus.js';
import { patiently } from '../harness/poll.js';
import { DATACENTERS } from './load.js';
import { print } from './report.js';
import type { Scenario } from './scenario.js';
import type { Testbed } from './testbed.js';
import { Users } from './users.js';

type Tiles = Record<string, Record<string, string>>;

/** Replaces the two minutes of the dashboard, which the scenario would have to wait for ten times. */
const WINDOW = '[30s]';
const PATIENCE_MS = 240_000;
const CAPACITY_REQUESTS = 2_000;
/** The closed load of `measureCapacity` finds only about half of what the nodes sustain. */
const OVERLOAD = 4;
const GREEN = Object.fromEntries(
  FIRST_ROW.map(({ title }) => [title, expect.stringMatching(/^green/) as string]),
);

/**
 * Calibrates test/integration/monitoring/incidents.e2e-spec.ts, which expects the same tiles of the
 * simulation.
 */
export const FIRST_ROW_SCENARIO: Scenario = {
  name: 'first-row',
  title: 'The first row of the dashboard shows each incident, and its end',
  run: async (testbed) => {
    const static_configs = DATACENTERS.map((datacenter) => ({
      targets: testbed.services[datacenter].processes.map(({ origin }) => new URL(origin).host),
      labels: { datacenter },
    }));
    const job = { job_name: 'kask', scrape_interval: '5s', scrape_timeout: '5s', static_configs };
    const prometheus = await Prometheus.start([], '', [job]);
    try {
      await runIncidents(testbed, (label, tiles) => untilShown(prometheus, label, tiles));
    } finally {
      await prometheus.stop();
    }
  },
};

async function runIncidents(
  testbed: Testbed,
  until: (label: string, tiles: Tiles) => Promise<void>,
): Promise<void> {
  const { cluster, eqiad, codfw, services } = testbed;
  const users = await Users.logIn(testbed, 'eqiad', false);
  const others = await Users.logIn(testbed, 'codfw', false);
  const withUsers = (label: string, tiles: Tiles) =>
    users.during(() => others.during(() => until(label, tiles)));
  const untilGreen = () => withUsers('healthy', { eqiad: GREEN, codfw: GREEN });
  const whileFrozen = async (nodes: typeof cluster.nodes, action: () => Promise<unknown>): Promise<void> => {
    for (const node of nodes) node.freeze();
    await action().finally(() => nodes.forEach((node) => node.thaw()));
    await untilGreen();
  };

  await untilGreen();
  await whileFrozen(codfw.slice(0, 1), () => withUsers('a lost node', TILES.node));
  await whileFrozen(codfw, () => withUsers('lost Cassandra', TILES.cassandra));
  await whileFrozen(codfw, async () => {
    const { pid } = services.codfw.processes[0]!;
    process.kill(pid, 'SIGSTOP');
    await users.during(() => until('a lost site', TILES.site)).finally(() => process.kill(pid, 'SIGCONT'));
  });

  await cluster.partition(eqiad, codfw, { withClients: true });
  await withUsers('a cut link', TILES.link);
  await cluster.heal();
  await untilGreen();

  const perSecond = OVERLOAD * (await users.load.measureCapacity(CAPACITY_REQUESTS));
  // The nodes of both datacenters share the CPU, so only eqiad is compared.
  await users.during(() => until('an overload', { eqiad: TILES.overload.eqiad }), 'overload', perSecond);
  await untilGreen();
}

/** Ignores "Slow reads": these datacenters have no distance, and the speed of the machine varies. */
async function untilShown(prometheus: Prometheus, label: string, tiles: Tiles): Promise<void> {
  const expected = withAnySlowReads(tiles);
  const startedAt = performance.now();
  const shown = await patiently(async () => {
    const queries = FIRST_ROW.map(({ targets }) =>
      withVariables(targets[0]!.expr).replaceAll('[2m]', WINDOW),
    );
    const present = tilesOf(await Promise.all(queries.map((query) => prometheus.query(query))));
    expect(present).toMatchObject(expected);
    return present;
  }, PATIENCE_MS);
  print(`${label}, after ${Math.round((performance.now() - startedAt) / 1_000)} s: ${JSON.stringify(shown)}`);
}

function withAnySlowReads(tiles: Tiles): Tiles {
  return Object.fromEntries(
    Object.entries(tiles).map(([datacenter, row]) => [
      datacenter,
      { ...row, 'Slow reads': expect.any(String) as string },
    ]),
  );
}
