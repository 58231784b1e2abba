// The open rows. Together they fit a screen of 1440 × 900 pixels.
import { graph, GREY, type Panel, stat } from './panels.js';

/** The shortest window that has two samples if Prometheus scrapes once a minute. */
const NOW = '[2m]';
const READS = 'method=~"GET|HEAD", code=~"200|404"';
const DEPOOLED = -1;
const VANISHED = -1;
const MISSING = -2;
/** Is 1 for a process with a successful operation between its last two scrapes. */
const SUCCEEDING = `group without (operation, result) (irate(kask_storage_operations_total{result="ok"}${NOW}) > 0)`;
/** Single probes of the storage also fail in an overload, while the process keeps serving. */
const SERVING = `sum by (datacenter) (kask_pooled * (${SUCCEEDING} or kask_storage_up))`;
const TARGETS = 'count by (datacenter) (up)';
/** The counters of attempts that reach no session: wrong paths and refused client certificates. */
const TURNED_AWAY_COUNTERS = [
  'kask_http_route_requests_total{route="unmatched", code="404"}',
  'kask_http_connections_closed_total{reason="client_certificate"}',
];
const TURNED_AWAY = TURNED_AWAY_COUNTERS.map((counter) => `rate(${counter}${NOW})`).join(' or ');
/**
 * The attempts that count as failures. Up to one a second may be stray requests, unless an alert has begun.
 */
const TURNED_AWAY_FAILURES =
  `sum by (datacenter) (${TURNED_AWAY}) > 1` +
  ` or sum by (datacenter) (${TURNED_AWAY}) and on () ALERTS{alertname=~"KaskWrongPaths|KaskClientCertificatesRefused"}`;

/** What a datacenter shows in the panel "Storage": the last of these states that applies. */
const STATES = [
  { text: 'Normal', colour: 'green', when: 'kask_storage_up' },
  { text: 'Confirming reads', colour: 'green', when: inState('catching_up') },
  {
    text: 'Nodes are behind',
    colour: 'yellow',
    when: `rate(kask_cassandra_second_reads_total{outcome="missed_write"}${NOW}) > 0`,
  },
  // For each process, because the faulty network path of one process hardly changes the sum.
  {
    text: 'Operations fail',
    colour: 'orange',
    when: `${storageOperations('{result=~"timeout|unavailable"}')} > 0.05 * ${storageOperations()}`,
  },
  // With `remote_fallback: false`, only pending deletes show it.
  {
    text: 'Replication fails',
    colour: 'orange',
    when: `${inState('isolated')} or kask_pending_deletes_oldest_seconds > 120`,
  },
  { text: 'Using remote nodes', colour: 'orange', when: inState('remote') },
  { text: 'Certificate refused', colour: 'orange', when: 'kask_cassandra_nodes_unverified > 0' },
  { text: 'Unavailable', colour: 'red', when: 'avg by (datacenter) (kask_storage_up) < 0.5' },
  // Leaves out `cassandra_ca`, because that file may keep an expired authority that no node uses.
  {
    text: 'Certificate expired',
    colour: 'red',
    when: 'kask_tls_expiry_timestamp_seconds{file=~"cassandra_node|cassandra_cert"} < time()',
  },
  // A process that keeps losing its connections also rejects a few operations, but mostly reaches no node.
  {
    text: 'Overloaded',
    colour: 'red',
    when:
      `${storageOperations('{result="rejected"}')} > 0` +
      ` unless ${storageOperations('{result="unavailable"}')} > 0.5 * ${storageOperations()}`,
  },
] as const;

export const FIRST_SCREEN: Record<string, Panel[]> = {
  'Now: are users hurt, and in which datacenter?': [
    stat('Failed requests', {
      description:
        'Share of the requests of the last two minutes that failed, were refused, or had a wrong path. Absent sessions and renewals that get 429 do not count. Vanished: the deployment has less than a tenth of its usual requests. Misses: the datacenter finds few sessions.',
      unit: 'percentunit',
      query: whileUp(
        `${VANISHED} * (group by (datacenter) (up) and on () ALERTS{alertname="KaskRequestsVanished"})` +
          ` or ${MISSING} * group by (datacenter) (ALERTS{alertname="KaskSessionsMissing"})` +
          ` or (${failures('datacenter', { window: NOW })} + (${TURNED_AWAY_FAILURES} or 0 * ${TARGETS}))` +
          ` / sum by (datacenter) (rate(http_requests_total${NOW}) or ${TURNED_AWAY})`,
      ),
      words: { [VANISHED]: ['vanished', 'red'], [MISSING]: ['misses', 'red'] },
      colours: ['green', [0.0005, 'yellow'], [0.005, 'red']],
      missing: ['no requests', GREY],
      runbook: 'kaskrequestsfail',
    }),
    stat('Slow reads', {
      description:
        'Share of the reads of the last two minutes that took more than 20 ms. The objective is 1 %.',
      unit: 'percentunit',
      // The histogram has no bucket for 20 ms. This interpolates between 10 and 25 ms.
      query: whileUp(
        `1 - (${reads('bucket', ', le="0.01"')} + 2 * ${reads('bucket', ', le="0.025"')}) / 3 / ${reads('count')}`,
      ),
      // Two minutes often exceed the objective of a month, so the colours begin where KaskReadsSlow does.
      colours: ['green', [0.05, 'yellow'], [0.15, 'orange']],
      missing: ['no reads', GREY],
      runbook: 'kaskreadsslow',
    }),
    stat('Processes serving', {
      description:
        'Processes that answer Prometheus, are pooled, and can use the storage. Fewer: some do not serve, or there were more in the last two hours.',
      unit: 'none',
      query: `(max by (datacenter) (kask_pooled) == 0) + ${DEPOOLED} or ${SERVING}`,
      colours: ['green'],
      warning: {
        text: 'fewer',
        when: `${SERVING} > 0 < ${TARGETS} or ${SERVING} > 0 < quantile_over_time(0.9, ${TARGETS}[2h:1m])`,
      },
      words: { [DEPOOLED]: ['depooled', 'blue'], 0: ['none', 'red'] },
      missing: ['none', 'red'],
      runbook: 'find-the-cause',
    }),
    stat('Cassandra nodes down', {
      description: 'Cassandra nodes that no scraped process can reach, by the datacenter of the nodes.',
      unit: 'none',
      width: 5,
      query:
        'sum by (datacenter) (label_replace(min by (cassandra_datacenter) ((kask_cassandra_hosts > 0) - kask_cassandra_hosts_up),' +
        ' "datacenter", "$1", "cassandra_datacenter", "(.*)"))',
      colours: ['green', [1, 'yellow'], [2, 'red']],
      missing: ['unknown', GREY],
      runbook: 'find-the-cause',
    }),
    stat('Storage', {
      description:
        'The worst state of the processes in each datacenter. The runbook has the steps for each state.',
      unit: 'none',
      width: 7,
      query: whileUp(
        STATES.map(({ when }, i) => `${i} * group by (datacenter) (${when})`)
          .reverse()
          .join(' or '),
      ),
      colours: [GREY],
      words: Object.fromEntries(STATES.map(({ text, colour }, i) => [i, [text, colour]])),
      missing: ['No process answers', 'red'],
      runbook: 'find-the-cause',
    }),
  ],
  'Since when, and which requests?': [
    graph('Requests by datacenter', {
      description: 'Session requests per second, including rejected ones.',
      unit: 'reqps',
      series: { '{{datacenter}}': 'sum by (datacenter) (rate(http_requests_total))' },
    }),
    graph('Requests by status', {
      description:
        '202 is a pending logout, and 404 an absent session. 499 means that the client closed the connection before the response. Wrong path: no route matches, as with a wrong base_uri.',
      unit: 'reqps',
      series: {
        '{{code}}': 'sum by (code) (rate(http_requests_total)) > 0',
        'wrong path': 'sum(rate(kask_http_route_requests_total{route="unmatched", code="404"})) > 0',
      },
      colours: {
        '^20[014]$': 'green',
        '^202$': 'yellow',
        '^4..$|^wrong path$': 'orange',
        '^404$': 'blue',
        '^499$': 'purple',
        '^5..$': 'dark-red',
        '^503$': 'red',
      },
      empty: 'No requests',
      runbook: 'kaskrequestsfail',
    }),
    graph('Failures by process', {
      description:
        'Failed and refused requests per second, including wrong paths and refused client certificates. Processes without failures are not listed.',
      unit: 'reqps',
      series: {
        '{{instance}}': `${failures('instance, pod, kubernetes_pod_name', { counters: TURNED_AWAY_COUNTERS })} > 0`,
      },
      shadesOf: 'red',
      legendValues: ['max'],
      empty: 'No failures',
      runbook: 'kaskrequestsfail',
    }),
  ],
  'What else do users notice?': [
    graph('Latency of reads', {
      description:
        '99th percentile of successful reads. The objective is 20 ms. The histogram ends at one second.',
      unit: 's',
      width: 6,
      softMax: 0.05,
      series: {
        '{{datacenter}}, p99': `histogram_quantile(0.99, sum by (datacenter, le) (rate(http_request_duration_seconds_bucket{${READS}})))`,
      },
      runbook: 'kaskreadsslow',
    }),
    graph('Misses by namespace', {
      description: 'Share of the reads that found no session. A sudden rise means that users are logged out.',
      unit: 'percentunit',
      width: 6,
      softMax: 0.5,
      series: {
        '{{namespace}}':
          'sum by (namespace) (rate(kask_namespace_operations_total{operation="get", result="miss"}))' +
          ' / (sum by (namespace) (rate(kask_namespace_operations_total{operation="get", result=~"ok|miss"})) > 0)',
      },
      shadesOf: 'blue',
      empty: 'No reads',
      runbook: 'kasksessionsmissing',
    }),
    graph('TTL by namespace', {
      description:
        'The lowest default_ttl of all processes. 0 means no expiry. It applies only to clients that send no TTL of their own.',
      unit: 's',
      width: 6,
      series: { '{{namespace}}': 'min by (namespace) (kask_namespace_default_ttl_seconds)' },
      shadesOf: 'blue',
      legendValues: ['lastNotNull'],
      runbook: 'users-have-to-log-in-again-and-again',
    }),
    graph('Pending logouts', {
      description:
        'Logouts that not every datacenter has acknowledged. Kask records and repeats them. The number falls in steps.',
      unit: 'none',
      width: 6,
      softMax: 10,
      // Every process counts the same records of the journal.
      series: { '{{datacenter}}': 'max by (datacenter) (kask_pending_deletes)' },
      empty: 'Only with Cassandra',
      runbook: 'kaskdatacenterlost',
    }),
  ],
};

/**
 * Returns a query for the rate of the requests that KaskRequestsFail and KaskRequestsRefused count. Each
 * selector leaves out the statuses that are fine for its methods. The rates of `counters` are added.
 */
function failures(
  by: string,
  { window = '', counters = [] }: { window?: string; counters?: string[] },
): string {
  const series = [
    'http_requests_total{method=~"GET|HEAD", code!~"2..|404"}',
    'http_requests_total{method="PATCH", code!~"2..|404|429"}',
    'http_requests_total{method=~"POST|PUT|DELETE", code!~"2..|409|423"}',
    ...counters,
  ];
  return `sum by (${by}) (${series.map((each) => `rate(${each}${window})`).join(' or ')})`;
}

function reads(series: 'bucket' | 'count', labels = ''): string {
  return `sum by (datacenter) (rate(http_request_duration_seconds_${series}{${READS}${labels}}${NOW}))`;
}

function storageOperations(labels = ''): string {
  return `sum without (operation, result) (rate(kask_storage_operations_total${labels}${NOW}))`;
}

function inState(state: string): string {
  return `kask_cassandra_failover_state{state="${state}"} == 1`;
}

/** A rate outlasts its process by the length of its window. */
function whileUp(query: string): string {
  return `(${query}) and on (datacenter) up == 1`;
}
