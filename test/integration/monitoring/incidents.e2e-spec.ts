// Simulates incidents with the real storage classes and metrics, and evaluates the rules and the dashboard
// with the engine of Prometheus. The scenario `first-row` of test/faults shows the same tiles on real nodes.
import { NOTIFYING } from '../../harness/monitoring/alerts.js';
import { FIRST_ROW, tilesOf, withVariables } from '../../harness/monitoring/dashboard.js';
import { HEALTHY, TILES } from '../../harness/monitoring/expected-tiles.js';
import type { Sample } from '../../harness/monitoring/prometheus.js';
import { evaluate } from '../../harness/monitoring/promtool.js';
import { type Incident, MINUTES, recordIncident } from '../../simulation/incidents.js';
import { SCRAPE_SECONDS, type Series } from '../../simulation/recording.js';

jest.setTimeout(600_000);

/**
 * One Prometheus that scrapes both datacenters, and one in each. The label `kubernetes_namespace` keeps their
 * series apart.
 */
const SERVERS = ['shared', 'eqiad', 'codfw'] as const;
type Server = (typeof SERVERS)[number];

/** An alert has the datacenter of the processes, and then that of the nodes. */
const EQIAD_LOSES = 'page KaskDatacenterLost eqiad codfw';
const CODFW_LOSES = 'page KaskDatacenterLost codfw codfw';
const CODFW_CUT_OFF = 'page KaskDatacenterLost codfw eqiad';
const AT_RISK = 'ticket KaskLogoutsAtRisk';
const LOST = [EQIAD_LOSES, AT_RISK];
/**
 * A Prometheus of one datacenter cannot know that its clients are served elsewhere. The guide names the
 * silence.
 */
const DEPOOLED = 'page KaskAllDepooled';
const SITE_DOWN = 'page KaskProcessesDown codfw';
const AVOIDED = 'ticket KaskNodeFails codfw';
const node = (datacenter: string) => `ticket KaskNodeUnreachable ${datacenter} codfw`;
/** The overload lasts for more than two hours, so a ticket for the objective follows. */
const FAILURES = ['page KaskRequestsFail eqiad 503', 'ticket KaskErrorBudgetBurns eqiad'];
/** Kask uses the remote nodes for some minutes after the local ones have returned. */
const STILL_REMOTE = 'ticket KaskFallbackInUse codfw';
const STILL_SLOW = 'ticket KaskReadsSlow codfw';
/** The notifications of an Alertmanager with Kask's inhibition rules. */
const ALERTS: Record<Incident, Record<Server, string[]>> = {
  'a deployment': { shared: [], eqiad: [], codfw: [] },
  'a lost node': {
    shared: [AVOIDED, node('codfw'), node('eqiad')],
    eqiad: [node('eqiad')],
    codfw: [AVOIDED, node('codfw')],
  },
  'lost Cassandra': {
    shared: [CODFW_LOSES, ...LOST, STILL_REMOTE],
    eqiad: LOST,
    codfw: [DEPOOLED, CODFW_LOSES, AT_RISK, STILL_REMOTE],
  },
  'lost Cassandra whose clients stay': {
    shared: [CODFW_LOSES, ...LOST, STILL_REMOTE, STILL_SLOW],
    eqiad: LOST,
    codfw: [CODFW_LOSES, AT_RISK, STILL_REMOTE, STILL_SLOW],
  },
  // The Prometheus of codfw is probably lost too.
  'a lost site': { shared: [...LOST, SITE_DOWN], eqiad: LOST, codfw: [DEPOOLED, SITE_DOWN] },
  'a cut link': { shared: [CODFW_CUT_OFF, ...LOST], eqiad: LOST, codfw: [DEPOOLED, CODFW_CUT_OFF, AT_RISK] },
  'an overload': { shared: FAILURES, eqiad: FAILURES, codfw: [] },
};
const DURING: Record<Incident, object> = {
  'a deployment': HEALTHY,
  'a lost node': TILES.node,
  'lost Cassandra': TILES.cassandra,
  'lost Cassandra whose clients stay': TILES.cassandra,
  'a lost site': TILES.site,
  'a cut link': TILES.link,
  'an overload': TILES.overload,
};

/** In minutes. */
const MOMENTS = {
  before: MINUTES.start - 1,
  during: MINUTES.start + 3,
  late: MINUTES.start + 140,
  after: MINUTES.start + 180,
};
/** Counts how often each alert begins to notify. */
const STARTS = `count_over_time((${NOTIFYING} unless ${NOTIFYING} offset ${SCRAPE_SECONDS}s)[${MINUTES.end}m:${SCRAPE_SECONDS}s])`;

const SCREENS = SERVERS.flatMap((server) => Object.values(MOMENTS).map((minute) => ({ server, minute })));

describe.each(Object.keys(ALERTS) as Incident[])('%s', (incident) => {
  let starts: Sample[];
  let results: Sample[][];

  const tiles = (server: Server, minute: number) => {
    const screen = SCREENS.findIndex((each) => each.server === server && each.minute === minute);
    return tilesOf(results.slice(screen * FIRST_ROW.length));
  };

  beforeAll(async () => {
    const queries = SCREENS.flatMap(({ server: namespace, minute }) =>
      FIRST_ROW.map(({ targets }) => ({
        expression: withVariables(targets[0]!.expr, { namespace }),
        minute,
      })),
    );
    const evaluated = await evaluate({
      intervalSeconds: SCRAPE_SECONDS,
      series: asScraped(await recordIncident(incident)),
      queries: [{ expression: STARTS, minute: MINUTES.end }, ...queries],
    });
    [starts = [], ...results] = evaluated.results;
  });

  it.each(SERVERS)('notifies of each of its alerts once in the Prometheus "%s"', (server) => {
    const fired = starts
      .filter(({ metric }) => metric.kubernetes_namespace === server)
      .flatMap(({ metric: { severity, alertname, datacenter, cassandra_datacenter, code }, value }) =>
        Array<string>(Number(value[1])).fill(
          [severity, alertname, datacenter, cassandra_datacenter, code].filter(Boolean).join(' '),
        ),
      );
    expect(fired.sort()).toEqual(ALERTS[incident][server].toSorted());
  });

  it('has a green first row before, and ten minutes after the clients have returned', () => {
    expect([tiles('shared', MOMENTS.before), tiles('shared', MOMENTS.after)]).toEqual([HEALTHY, HEALTHY]);
  });

  it('is plain in the first row after three minutes', () => {
    expect(tiles('shared', MOMENTS.during)).toMatchObject(DURING[incident]);
  });

  if (ALERTS[incident].eqiad === LOST)
    it('shows the lost nodes to a Prometheus that scrapes only the other datacenter', () => {
      expect(tiles('eqiad', MOMENTS.late)).toMatchObject({
        eqiad: { 'Failed requests': 'green', Storage: 'orange: Replication fails' },
        codfw: { 'Cassandra nodes down': 'red: 3' },
      });
    });

  if (['lost Cassandra', 'a cut link'].includes(incident))
    it('shows that the clients were sent away', () => {
      expect(tiles('shared', MOMENTS.late).codfw).toMatchObject({
        'Failed requests': 'grey: no requests',
        'Processes serving': 'blue: depooled',
      });
    });
});

it.each([
  [
    'nodes that are behind',
    'kask_cassandra_second_reads_total{outcome="missed_write",',
    'yellow: Nodes are behind',
  ],
  [
    'deletes that stay pending without a failover',
    'kask_pending_deletes_oldest_seconds{',
    'orange: Replication fails',
  ],
])('the first row names %s', async (_, rising, shown) => {
  const labels = 'job="kask",datacenter="eqiad"}';
  const { results } = await evaluate({
    intervalSeconds: 60,
    series: new Map([
      [`up{${labels}`, [1, 1, 1, 1]],
      [`kask_storage_up{${labels}`, [1, 1, 1, 1]],
      [rising + labels, [0, 60, 120, 180]],
    ]),
    queries: FIRST_ROW.map(({ targets }) => ({ expression: withVariables(targets[0]!.expr), minute: 3 })),
  });
  expect(tilesOf(results).eqiad?.Storage).toBe(shown);
});

/**
 * Adds the labels of the targets. Leaves out most series that stay 0 and the buckets that no rule reads,
 * which would take minutes.
 */
function asScraped(recorded: Series[]): Map<string, Series['values']> {
  const needed = recorded.filter(({ name, values }) => {
    if (/_sum\{|le="(?!(0.01|0.025|0.25|0.5|\+Inf)")/.test(name)) return false;
    // Of the durations, the rules read only those of reads.
    if (/^http_request_duration/.test(name) && !name.includes('method="GET"')) return false;
    return (
      values.some(Boolean) || !/method=|operation=/.test(name) || /code="(499|503)",method="GET"/.test(name)
    );
  });
  return new Map(
    needed.flatMap(({ name, datacenter, values }) =>
      ['shared', datacenter].map((server) => {
        const labels = `job="kask",kubernetes_namespace="${server}",datacenter="${datacenter}"`;
        return [name.replace('{', `{${labels},`), values] as const;
      }),
    ),
  );
}
