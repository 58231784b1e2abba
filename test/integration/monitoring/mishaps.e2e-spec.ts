// Evaluates the rules and the first row for whole sites. ops/prometheus/rules.test.yml tests the thresholds
// of single rules.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { FIRST_ROW, PANELS, tilesOf, withVariables } from '../../harness/monitoring/dashboard.js';
import {
  type Metrics,
  operations,
  reads,
  requests,
  type Scrape,
  scrapeSite,
  WRITTEN,
} from '../../harness/monitoring/modelled-site.js';
import type { Sample } from '../../harness/monitoring/prometheus.js';
import { evaluate } from '../../harness/monitoring/promtool.js';
import { REPOSITORY } from '../../harness/repository.js';

jest.setTimeout(600_000);

const rules = path.join(REPOSITORY, 'charts/kask/files/rules.yml');
/** Times are in minutes. */
const HOUR = 60;
const DAY = 24 * HOUR;
const START = 20;
const FIRING = 'ALERTS{alertstate="firing"}';

const OK = requests(200);
const WRONG_PATH = 'kask_http_route_requests_total{route="unmatched",code="404"}';
const BUSY = 'kask_event_loop_active_seconds_total';
const closed = (reason: string) => `kask_http_connections_closed_total{reason="${reason}"}`;
const undecryptable = (reason: string) => `kask_encryption_decryption_failures_total{reason="${reason}"}`;
const stored = (result: string) => `kask_storage_operations_total{result="${result}"}`;
const nodesUp = (eqiad: number, codfw: number): Metrics => ({
  'kask_cassandra_hosts{cassandra_datacenter="eqiad"}': 3,
  'kask_cassandra_hosts{cassandra_datacenter="codfw"}': 3,
  'kask_cassandra_hosts_up{cassandra_datacenter="eqiad"}': eqiad,
  'kask_cassandra_hosts_up{cassandra_datacenter="codfw"}': codfw,
});
const HEALTHY = {
  up: 1,
  kask_pooled: 1,
  kask_storage_up: 1,
  [BUSY]: 0.4,
  [OK]: 100,
  [requests(503)]: 0,
  'http_request_duration_seconds_count{code="499"}': 0,
  'http_request_duration_seconds_bucket{code="499",le="1"}': 0,
};
const ISOLATED = { ...HEALTHY, 'kask_cassandra_failover_state{state="isolated"}': 1 };
const SURVIVOR = { ...ISOLATED, [OK]: 200, ...nodesUp(3, 0) };
/**
 * As measured with a real node. Each new connection answers briefly, so a few operations count as rejected.
 */
const LOSING_LARGE_PACKETS = {
  [OK]: 2,
  [requests(503)]: 93,
  [requests(504)]: 5,
  [stored('ok')]: 2,
  [stored('rejected')]: 1,
  [stored('timeout')]: 5,
  [stored('unavailable')]: 92,
};
const OVERLOADED = {
  [OK]: 30,
  [requests(503)]: 70,
  [stored('ok')]: 30,
  [stored('rejected')]: 60,
  [stored('unavailable')]: 10,
};

type Site = (scrape: Scrape) => Metrics;
const everywhere =
  (changes: Metrics): Site =>
  () => ({ ...HEALTHY, ...changes });
const inEqiad =
  (changes: Metrics): Site =>
  ({ datacenter }) => ({ ...HEALTHY, ...(datacenter === 'eqiad' && changes) });
/** codfw is lost. Ten minutes later, so many processes of eqiad have these metrics. */
const secondFault =
  (processes: number, metrics: Metrics): Site =>
  ({ datacenter, process, minute }) => {
    if (datacenter === 'codfw') return { up: 0 };
    return minute > START + 10 && process < processes ? metrics : SURVIVOR;
  };

const failed = (tile: string) => ({ tiles: { 'Failed requests': tile } });
const storage = (tile: string) => ({ tiles: { Storage: tile } });
const serving = (tile: string) => ({ tiles: { 'Processes serving': tile } });

/** The metrics from START on, all alerts that fire, and tiles of eqiad at the end. */
const MISHAPS: Record<string, [Site, string[], { tiles?: object; lasts?: number }?]> = {
  'no fault': [everywhere({}), [], serving('green: 8')],
  'five minutes in which only probes arrive': [
    everywhere({ [OK]: 0.1 }),
    ['RequestsVanished'],
    { lasts: 5, ...failed('red: vanished') },
  ],
  'three hours without requests': [everywhere({ [OK]: 0 }), ['RequestsVanished'], { lasts: 3 * HOUR }],
  'a wrong path below the base URI': [everywhere({ [OK]: 0, [requests(404)]: 100 }), ['RequestsVanished']],
  'a wrong base URI in some clients': [everywhere({ [WRONG_PATH]: 10 }), [], failed('red')],
  'a wrong base URI in all processes': [everywhere({ [OK]: 0, [WRONG_PATH]: 100 }), ['RequestsVanished']],
  'a wrong base URI in one process': [
    (scrape) => (scrape.process === 0 ? inEqiad({ [OK]: 0, [WRONG_PATH]: 100 })(scrape) : HEALTHY),
    ['RequestsFail'],
    failed('red'),
  ],
  'a burst': [({ minute }) => ({ ...HEALTHY, [OK]: minute < START + 10 ? 3_000 : 100 }), []],
  'failing handshakes': [inEqiad({ [closed('tls')]: 1 }), ['HandshakesFail']],
  'expired client certificates': [
    everywhere({ [OK]: 0, [closed('client_certificate')]: 100 }),
    ['ClientsRefused: certificate'],
    { lasts: 9, ...failed('red') },
  ],
  'lost permissions': [everywhere({ [OK]: 0, [requests(403)]: 100 }), ['ClientsRefused'], failed('red')],
  'refused logins': [
    everywhere({ [requests(429, 'POST')]: 2, [operations('over_budget')]: 2 }),
    ['NamespaceBusy: over_budget'],
    failed('red'),
  ],
  'refused renewals': [
    everywhere({ [requests(429, 'PATCH')]: 20, [operations('over_budget')]: 20 }),
    ['NamespaceBusy: over_budget'],
    failed('green'),
  ],
  'logins that are too large': [inEqiad({ [requests(413, 'POST')]: 2 }), ['RequestsFail'], failed('red')],
  'stray requests to an idle datacenter': [inEqiad({ [OK]: 0, [WRONG_PATH]: 0.1 }), [], failed('green')],
  'many writes': [
    everywhere({
      'kask_namespace_budget_used_bytes_total{namespace="other"}': 9,
      'kask_namespace_budget_bytes_per_second{namespace="other"}': 10,
    }),
    ['NamespaceBusy: near_budget'],
  ],
  'depooling both datacenters': [everywhere({ [OK]: 0, kask_pooled: 0 }), ['Gone: depooled']],
  'a switchover': [
    inEqiad({ [OK]: 0, kask_pooled: 0 }),
    ['InstanceUnhealthy: depooled'],
    { lasts: 4 * HOUR + 10 },
  ],
  'an unavailable storage': [
    inEqiad({ [OK]: 0, [requests(503)]: 100, kask_storage_up: 0 }),
    ['RequestsFail'],
  ],
  'one process that loses its large packets to Cassandra': [
    (scrape) => (scrape.process === 0 ? inEqiad(LOSING_LARGE_PACKETS)(scrape) : HEALTHY),
    ['RequestsFail'],
    storage('orange: Operations fail'),
  ],
  'an overload': [inEqiad(OVERLOADED), ['RequestsFail'], storage('red: Overloaded')],
  'rare timeouts': [inEqiad({ [stored('ok')]: 100, [stored('timeout')]: 0.1 }), [], storage('green: Normal')],
  'rare failures and slow reads': [
    inEqiad({ [requests(503)]: 0.2, ...reads(100, 0.04) }),
    ['ErrorBudgetBurns'],
    { lasts: 80 },
  ],
  'two deployments at night': [everywhere(reads(0.1, 1)), []],
  'a slow deployment': [
    ({ minute, process }) => (Math.floor((minute - START) / 3) === process ? { up: 0 } : HEALTHY),
    [],
  ],
  'half of the pods vanishing': [
    ({ process }) => (process < 4 ? HEALTHY : {}),
    [],
    { lasts: 5, ...serving('yellow: 4') },
  ],
  'repeated crashes': [
    (scrape) => inEqiad({ process_start_time_seconds: scrape.minute })(scrape),
    ['InstanceUnhealthy: restarts'],
  ],
  'too little CPU time for kept connections': [inEqiad({ [BUSY]: 1, ...reads(100, 1) }), ['LacksCpu']],
  'too little CPU time for new connections': [
    everywhere({ [BUSY]: 1, [OK]: 0, [requests(499)]: 100 }),
    ['LacksCpu', 'LacksCpu'],
  ],
  'too little CPU time, and logouts that time out': [
    inEqiad({ [BUSY]: 1, [OK]: 0, [requests(499, 'DELETE')]: 10 }),
    ['LacksCpu', 'RequestsFail'],
  ],
  'no requests while one process lacks CPU time': [
    (scrape) => ({ ...(scrape.process === 0 ? inEqiad({ [BUSY]: 1 })(scrape) : HEALTHY), [OK]: 0 }),
    ['LacksCpu', 'RequestsVanished'],
  ],
  'little memory': [
    inEqiad({ process_resident_memory_bytes: 1e9, kask_memory_limit_bytes: 1e9 }),
    ['InstanceUnhealthy: memory'],
  ],
  'many connections': [
    inEqiad({ kask_http_connections: 9, kask_http_connections_limit: 10 }),
    ['InstanceUnhealthy: connections'],
  ],
  'a dead syslog daemon': [inEqiad({ kask_log_lines_dropped_total: 1 }), ['InstanceUnhealthy: log']],
  'an old certificate': [
    inEqiad({ kask_tls_expiry_timestamp_seconds: 86_400 }),
    ['CertificateExpires', 'CertificateExpiresSoon'],
  ],
  'expired certificates of the nodes, and a reset of the connections': [
    inEqiad({ 'kask_tls_expiry_timestamp_seconds{file="cassandra_node"}': 60, kask_storage_up: 0 }),
    ['CertificateExpires', 'CertificateExpiresSoon', 'RequestsFail'],
    storage('red: Certificate expired'),
  ],
  'an unusable file': [everywhere({ kask_reload_refused: 1 }), ['ReloadRefused']],
  'drifting clocks': [everywhere({ kask_clock_offset_seconds: 0.2 }), []],
  'wrong clocks': [everywhere({ kask_clock_offset_seconds: -2 }), ['ClockFarOff']],
  'a wrong row secret': [
    everywhere({ [OK]: 0, [operations('miss')]: 100 }),
    ['SessionsMissing'],
    failed('red: misses'),
  ],
  'a wrong row secret for few reads': [everywhere({ [operations('miss')]: 0.5 }), ['SessionsMissing']],
  'a missing key': [everywhere({ [undecryptable('unknown_key')]: 1 }), ['DecryptionFails: unknown_key']],
  'damaged rows': [everywhere({ [undecryptable('damaged')]: 1 }), ['DecryptionFails: damaged']],
  'old pending logouts': [
    everywhere({ kask_pending_deletes_oldest_seconds: 7_300 }),
    ['DatacenterLost', 'LogoutsAtRisk'],
  ],
  'a lost site, then seven crashes': [
    secondFault(7, { up: 0 }),
    ['DatacenterLost', 'Gone'],
    serving('yellow: 1'),
  ],
  'a lost site, then two crashes': [
    secondFault(2, { up: 0 }),
    ['DatacenterLost', 'InstanceUnhealthy: unavailable'],
  ],
  'a lost site, then seven evictions': [
    secondFault(7, {}),
    ['DatacenterLost', 'InstanceUnhealthy: unavailable'],
  ],
  'a lost site, then no requests': [
    secondFault(8, { ...SURVIVOR, [OK]: 0 }),
    ['DatacenterLost', 'RequestsVanished'],
  ],
  'a lost site, then slow reads': [
    secondFault(8, { ...SURVIVOR, ...reads(100, 1) }),
    ['DatacenterLost', 'ReadBudgetBurnsFast'],
  ],
  'a cut link and a lost node': [
    ({ datacenter }) => ({ ...ISOLATED, ...(datacenter === 'eqiad' ? nodesUp(2, 0) : nodesUp(0, 3)) }),
    ['DatacenterLost', 'NodeUnhealthy'],
  ],
};

const namesOf = (alerts: Sample[]) =>
  alerts
    .map(
      ({ metric: { alertname, reason } }) => alertname!.replace('Kask', '') + (reason ? `: ${reason}` : ''),
    )
    .sort();

describe('with eight processes in each datacenter', () => {
  it.each(Object.keys(MISHAPS))('reports each cause once: %s', async (name) => {
    const [site, alerts, { tiles = {}, lasts = 25 } = {}] = MISHAPS[name]!;
    const minute = START + lasts;
    const row = FIRST_ROW.map(({ targets }) => withVariables(targets[0]!.expr));
    const [fired = [], firing = [], ...results] = await evaluate({
      rules,
      intervalSeconds: 60,
      series: scrapeSite((scrape) => (scrape.minute <= START ? HEALTHY : site(scrape)), {
        minutes: minute,
        processes: 8,
      }),
      queries: [`last_over_time(${FIRING}[1d])`, FIRING, ...row].map((expression) => ({
        expression,
        minute,
      })),
    });
    expect(namesOf(fired)).toEqual(alerts);
    expect(namesOf(firing)).toEqual(alerts);
    expect(fired.filter(({ metric }) => metric.namespace ?? metric.instance)).toEqual([]);
    expect(tilesOf(results).eqiad).toMatchObject(tiles);
  });

  it('reports growth once', async () => {
    const minute = 8 * DAY + 4 * HOUR;
    const site: Site = (scrape) => ({ [WRITTEN]: scrape.minute < 8 * DAY ? 1e4 : 3e4 });
    const [firing = []] = await evaluate({
      rules,
      intervalSeconds: 60,
      evaluationSeconds: 3_600,
      series: scrapeSite((scrape) => ({ up: 1, ...site(scrape) }), { minutes: minute, processes: 8 }),
      queries: [{ expression: FIRING, minute }],
    });
    expect(firing).toMatchObject([
      { metric: { alertname: 'KaskNamespaceBusy', reason: 'growth', kask_namespace: 'other' } },
    ]);
  });

  it('has a case for every alert', () => {
    const tested = ['TtlChanged', ...Object.values(MISHAPS).flatMap(([, alerts]) => alerts)];
    expect(new Set(tested.map((name) => name.split(':')[0]))).toEqual(
      new Set(readFileSync(rules, 'utf8').match(/(?<=alert: Kask)\w+/g)),
    );
  });
});

describe('with a TTL that was the same for an hour', () => {
  const END = 3 * HOUR;
  /** The minute in which the new TTL has as many samples as the old one. */
  const USUAL_AT = 2 * HOUR + 1;
  const change =
    (from: number | undefined, to: number) =>
    ({ minute }: Scrape) =>
      minute <= HOUR ? from : to;
  const mistake = change(86_400, 60);
  /** The TTL that a scrape finds, and the last minute of the alert. */
  const CHANGES: Record<string, [(scrape: Scrape) => number | undefined, number]> = {
    'a minute instead of a day': [mistake, USUAL_AT],
    'a minute in one datacenter': [
      (each) => (each.datacenter === 'eqiad' ? mistake(each) : 86_400),
      USUAL_AT,
    ],
    'no expiry instead of a day': [change(86_400, 0), USUAL_AT],
    'a minute instead of no expiry': [change(0, 60), USUAL_AT],
    'a change and a restart': [(each) => (each.minute === HOUR + 9 ? undefined : mistake(each)), USUAL_AT],
    'a change that is undone': [(each) => (each.minute < HOUR + 20 ? mistake(each) : 86_400), HOUR + 19],
  };
  const HARMLESS: Record<string, (scrape: Scrape) => number | undefined> = {
    'a new namespace with a short TTL': change(undefined, 60),
    'the TTL of Echo': () => 31_536_000,
    'datacenters that have always differed': ({ datacenter }) => (datacenter === 'eqiad' ? 3_600 : 86_400),
  };
  let early: Sample[];
  let firingMinutes: Sample[];
  const of = (alerts: Sample[], name: string) =>
    alerts.filter(({ metric }) => metric.kubernetes_namespace === name);

  beforeAll(async () => {
    const cases = Object.entries(CHANGES).map(([name, [ttlAt]]) => [name, ttlAt] as const);
    const series = [...cases, ...Object.entries(HARMLESS)].flatMap(([name, ttlAt]) => {
      const site: Site = (scrape) => {
        const ttl = ttlAt(scrape);
        return {
          up: 1,
          ...(ttl !== undefined && { 'kask_namespace_default_ttl_seconds{namespace="a"}': ttl }),
        };
      };
      return [...scrapeSite(site, { minutes: END, processes: 1, name })];
    });
    [early = [], firingMinutes = []] = await evaluate({
      rules,
      intervalSeconds: 60,
      series: new Map(series),
      queries: [
        { expression: FIRING, minute: HOUR + 1 },
        { expression: `count_over_time(${FIRING}[1d])`, minute: END },
      ],
    });
  });

  it.each(Object.entries(CHANGES))('opens one ticket at once, which ends: %s', (name, [, lastMinute]) => {
    expect(of(early, name)).toMatchObject([
      { metric: { alertname: 'KaskTtlChanged', severity: 'ticket', kask_namespace: 'a' } },
    ]);
    expect(of(firingMinutes, name).map(({ value }) => Number(value[1]))).toEqual([lastMinute - HOUR]);
  });

  it.each(Object.keys(HARMLESS))('fires no alert for %s', (name) => {
    expect(of(firingMinutes, name)).toEqual([]);
  });
});

describe('with busy processes', () => {
  const END = START + 15;
  const SHORTAGE = { [BUSY]: 1, [OK]: 0, ...reads(5, 1) };
  const inFirstMinute =
    (changes: Metrics): Site =>
    ({ minute }) => ({ ...HEALTHY, ...(minute === START + 1 && changes) });
  /** A new process misses one scrape, and is busy for a minute after its first successful one. */
  const starting = (minutes: number): Metrics =>
    minutes === 1 ? { up: 0 } : { ...HEALTHY, ...([2, 3].includes(minutes) && { [BUSY]: 1 }) };

  /** The metrics from START to END. */
  const SHORTAGES: Record<string, Site> = {
    'one process': (scrape) => (scrape.process === 0 ? inEqiad(SHORTAGE)(scrape) : HEALTHY),
    'all processes': everywhere(SHORTAGE),
  };
  const HARMLESS: Record<string, Site> = {
    'a pause of 2 s': inFirstMinute({ [BUSY]: 0.45 }),
    'a pause of 30 s, and the work that it has delayed': inFirstMinute({ [BUSY]: 1 }),
    'a start under a small CPU limit': ({ minute }) => starting(minute - START),
    'a rolling deployment': ({ minute, process }) => starting(minute - START - 3 * process),
    'a high load': everywhere({ [BUSY]: 0.85 }),
  };

  let early: Sample[];
  let fired: Sample[];
  let firing: Sample[];
  const namesIn = (alerts: Sample[], name: string) => [
    ...new Set(namesOf(alerts.filter(({ metric }) => metric.kubernetes_namespace === name))),
  ];

  beforeAll(async () => {
    const minutes = END + 10;
    const series = Object.entries({ ...SHORTAGES, ...HARMLESS }).flatMap(([name, site]) => {
      const metricsAt: Site = (scrape) => ({
        ...reads(100, 0),
        ...(scrape.minute > START && scrape.minute <= END ? site(scrape) : HEALTHY),
      });
      return [...scrapeSite(metricsAt, { minutes, processes: 4, name })];
    });
    [early = [], fired = [], firing = []] = await evaluate({
      rules,
      intervalSeconds: 60,
      evaluationSeconds: 30,
      series: new Map(series),
      queries: [
        // A shortage that begins between two scrapes pages up to a minute later.
        { expression: FIRING, minute: START + 4 },
        { expression: `last_over_time(${FIRING}[1d])`, minute: minutes },
        { expression: FIRING, minute: END + 2 },
      ],
    });
  });

  it.each(Object.keys(SHORTAGES))('pages within five minutes, until a shortage ends: %s', (name) => {
    expect(namesIn(early, name)).toEqual(['LacksCpu']);
    expect(namesIn(fired, name)).toEqual(['LacksCpu']);
    expect(namesIn(firing, name)).toEqual([]);
  });

  it.each(Object.keys(HARMLESS))('fires no alert for %s', (name) => {
    expect(namesIn(fired, name)).toEqual([]);
  });
});

describe.each([
  ['busy', 100],
  ['quiet', 0.3],
])('on a %s site with one process in each datacenter', (size, perSecond) => {
  const END = START + 25;
  const WRITE = requests(201, 'POST');
  const DELETE = requests(204, 'DELETE');
  /** The share of logouts. The quiet site has about one a minute in each process. */
  const LOGOUTS = size === 'busy' ? 0.002 : 0.05;
  /** Here and in the cases, the values are shares of `perSecond`. */
  const USUAL = { [OK]: 0.95 - LOGOUTS, [WRITE]: 0.05, [DELETE]: LOGOUTS };
  const NOTHING = { [OK]: 0, [WRITE]: 0, [DELETE]: 0 };
  const onlyEqiad =
    (shares: Metrics): Site =>
    ({ datacenter }) =>
      datacenter === 'eqiad' ? shares : {};

  /** The changes from START on, the page, and the minutes within which it fires. */
  const FAULTS: Record<string, [Site, string, number]> = {
    'a wrong base URI on one host': [onlyEqiad({ ...NOTHING, [WRONG_PATH]: 1 }), 'RequestsFail', 5],
    'no permissions': [() => ({ ...NOTHING, [requests(403)]: 1 }), 'ClientsRefused', 4],
    'no client certificates': [() => ({ ...NOTHING, [requests(401)]: 1 }), 'ClientsRefused', 4],
    'no permission to write': [onlyEqiad({ [WRITE]: 0, [requests(403, 'POST')]: 0.05 }), 'ClientsRefused', 9],
    'no permission to delete': [
      () => ({ [DELETE]: 0, [requests(403, 'DELETE')]: LOGOUTS }),
      'ClientsRefused',
      9,
    ],
    'nearly all deletes refused': [
      () => ({ [DELETE]: 0.02 * LOGOUTS, [requests(403, 'DELETE')]: 0.98 * LOGOUTS }),
      'ClientsRefused',
      // On the quiet site, one of the first five deletes succeeds, so the share reaches 90 % later.
      size === 'busy' ? 9 : 14,
    ],
    'refused deletes with a pause': [
      ({ minute }) => ({
        [DELETE]: 0,
        [requests(403, 'DELETE')]: minute > START + 10 && minute < START + 18 ? 0 : LOGOUTS,
      }),
      'ClientsRefused',
      9,
    ],
  };
  const SCANNERS: Record<string, Site> = {
    'wrong paths': () => ({ [WRONG_PATH]: 0.049 }),
    'wrong paths on one host': onlyEqiad({ [WRONG_PATH]: 0.098 }),
    'wrong paths in an idle datacenter': onlyEqiad({ ...NOTHING, [WRONG_PATH]: 0.049 }),
    'forbidden reads in an idle datacenter': onlyEqiad({ ...NOTHING, [requests(403)]: 0.049 }),
    'reads without a certificate': () => ({ [requests(401)]: 0.049 }),
    'deletes without a certificate while no user logs out': () => ({
      [DELETE]: 0,
      [requests(401, 'DELETE')]: 0.049,
    }),
    'forbidden deletes': () => ({ [requests(403, 'DELETE')]: 0.049 }),
    'a method that no client uses': () => ({ [requests(403, 'PUT')]: 0.049 }),
    'one burst': ({ minute }): Metrics =>
      minute === START + 5 ? { [WRONG_PATH]: 3, [requests(401)]: 3 } : {},
  };

  const CORRECTED: Site = ({ minute }) => (minute <= START + 10 ? { ...NOTHING, [requests(403)]: 1 } : {});

  /** The series of one case, as a deployment of that name. As in Kask, each counter exists from the start. */
  function seriesOf(name: string, site: Site) {
    const metricsAt = (scrape: Scrape): Metrics => {
      const shares = { ...USUAL, ...(scrape.minute > START && site(scrape)) };
      const metrics: Metrics = { ...HEALTHY };
      for (const counter of Object.keys(site({ ...scrape, minute: START + 5 }))) metrics[counter] = 0;
      for (const [counter, share] of Object.entries(shares)) metrics[counter] = share * perSecond;
      return metrics;
    };
    return [...scrapeSite(metricsAt, { minutes: END, processes: 1, name })];
  }

  let firingMinutes: Sample[];
  let firing: Sample[];
  let failures: Sample[];
  let row: Sample[][];
  const alertsOf = (name: string) =>
    firingMinutes.filter(({ metric }) => metric.kubernetes_namespace === name);

  beforeAll(async () => {
    const panels = [PANELS.find(({ title }) => title === 'Failures by process')!, ...FIRST_ROW].map(
      ({ targets }) =>
        withVariables(targets[0]!.expr, { namespace: 'a wrong base URI on one host', rateInterval: '4m' }),
    );
    [firingMinutes = [], firing = [], failures = [], ...row] = await evaluate({
      rules,
      intervalSeconds: 60,
      series: new Map([
        ...Object.entries(FAULTS).flatMap(([name, [site]]) => seriesOf(name, site)),
        ...Object.entries(SCANNERS).flatMap(([name, site]) => seriesOf(name, site)),
        ...seriesOf('corrected', CORRECTED),
      ]),
      queries: [`count_over_time(${FIRING}[1d])`, FIRING, ...panels].map((expression) => ({
        expression,
        minute: END,
      })),
    });
  });

  it.each(Object.entries(FAULTS))('pages in time, and keeps firing: %s', (name, [, alert, within]) => {
    expect(namesOf(alertsOf(name))).toEqual([alert]);
    expect(Number(alertsOf(name)[0]!.value[1])).toBeGreaterThan(END - START - within);
  });

  it.each(Object.keys(SCANNERS))('fires no alert for a scanner: %s', (name) => {
    expect(alertsOf(name)).toEqual([]);
  });

  it('ends the page after the permissions are corrected', () => {
    expect(namesOf(alertsOf('corrected'))).toEqual(['ClientsRefused']);
    expect(firing.map(({ metric }) => metric.kubernetes_namespace)).not.toContain('corrected');
  });

  it('shows the host with a wrong base URI on the dashboard', () => {
    expect(failures.map(({ metric }) => metric.instance)).toEqual(['eqiad-0']);
    expect(tilesOf(row)).toMatchObject({ eqiad: failed('red').tiles, codfw: failed('green').tiles });
  });
});

describe('in four weeks with nights, weekends, deployments, a crawler, a scanner and a switchover', () => {
  const END = 28 * DAY;
  const isWithin = (minute: number, from: number, hours: number) =>
    minute >= from && minute < from + hours * HOUR;
  const isWeekend = (minute: number) => minute % (7 * DAY) >= 5 * DAY;
  const office = (minute: number) => (!isWeekend(minute) && isWithin(minute % DAY, 8 * HOUR, 10) ? 5 : 0);
  /** Requests a second. */
  const LOADS: Record<string, (minute: number) => number> = {
    wiki: (minute) => (1_000 - 500 * Math.cos((2 * Math.PI * minute) / DAY)) * (isWeekend(minute) ? 0.8 : 1),
    office,
    'locked-out': (minute) => (isWithin(minute, 19 * DAY, 60) ? 0 : office(minute)),
  };

  /** From the second day on, a scanner sends about 4 % of the average load, day and night. */
  function metricsAt({ datacenter, minute }: Scrape, name: string): Metrics {
    const load = LOADS[name]!(minute);
    const scanner = minute < DAY ? 0 : 0.02 * (name === 'wiki' ? 940 : 1.5);
    if (minute % DAY === 11 * HOUR + (datacenter === 'eqiad' ? 1 : 31)) return { up: 0 };
    const share = isWithin(minute, 16 * DAY + 9 * HOUR, 6) ? Number(datacenter === 'codfw') : 0.5;
    const crawler = isWithin(minute, 9 * DAY + 10 * HOUR, 3) ? 20 : 1;
    return {
      up: 1,
      kask_pooled: Math.ceil(share),
      [OK]: load * share * crawler,
      [minute < END / 2 ? WRONG_PATH : requests(401, 'DELETE')]: scanner,
      [WRITTEN]: load * share * 100,
    };
  }

  let begun: Sample[];
  const alertsOf = (name: string) =>
    namesOf(begun.filter(({ metric }) => metric.kubernetes_namespace === name));

  beforeAll(async () => {
    const series = Object.keys(LOADS).flatMap((name) => [
      ...scrapeSite((scrape) => metricsAt(scrape, name), { minutes: END, processes: 1, name }),
    ]);
    // With so few evaluations, a short alert would stay pending. So pending alerts count.
    const queries = [{ expression: 'count_over_time(ALERTS{alertstate="pending"}[4w])', minute: END }];
    [begun = []] = await evaluate({
      rules,
      intervalSeconds: 60,
      evaluationSeconds: 900,
      series: new Map(series),
      queries,
    });
  });

  it.each(['wiki', 'office'])('reports only the switchover of a healthy %s', (name) => {
    expect(alertsOf(name)).toEqual(['InstanceUnhealthy: depooled']);
  });

  it('pages for an outage that began on a weekend without requests', () => {
    expect(alertsOf('locked-out')).toEqual(['InstanceUnhealthy: depooled', 'RequestsVanished']);
  });
});
