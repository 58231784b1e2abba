import { graph, type Panel, table } from './panels.js';

export const STORAGE_ROWS: Record<string, Panel[]> = {
  Cassandra: [
    graph('Storage', {
      description: '1 if the process can read the session table.',
      unit: 'none',
      series: { '{{instance}}': 'kask_storage_up' },
      alert: 'KaskStorageDown',
    }),
    graph('Nodes', {
      description: 'Known, available and deprioritized Cassandra nodes.',
      unit: 'none',
      series: {
        known: 'max(kask_cassandra_hosts)',
        available: 'min(kask_cassandra_hosts_up)',
        deprioritized: 'max(kask_cassandra_nodes_deprioritized)',
      },
      alert: 'KaskNodeDown',
    }),
    graph('Failover', {
      description:
        'Processes by state. remote: another datacenter serves. isolated: replication fails. catching_up: reads are confirmed.',
      unit: 'none',
      series: { '{{state}}': 'sum by (state) (kask_cassandra_failover_state)' },
      alert: 'KaskUsesRemoteDatacenter',
    }),
    graph('Second reads', {
      description:
        'Reads that Kask confirms in all datacenters. missed_write means that the local nodes are behind.',
      unit: 'ops',
      series: { '{{outcome}}': 'sum by (outcome) (rate(kask_cassandra_second_reads_total))' },
    }),
    graph('Hedges', {
      description:
        'Share of operations that were also sent to a second node because the first was slow. Below 4 % is normal.',
      unit: 'percentunit',
      series: { hedges: 'sum(rate(kask_cassandra_hedges_total)) / sum(rate(kask_storage_operations_total))' },
      limits: [0.04, 0.1],
      alert: 'KaskNodeDeprioritized',
    }),
    graph('Retries', {
      description: 'Requests that were retried on another node after a refusal or a broken connection.',
      unit: 'ops',
      series: { '{{instance}}': 'rate(kask_cassandra_retries_total)' },
      alert: 'KaskNodeFlaps',
    }),
    graph('Deprioritizations', {
      description: 'How often nodes were deprioritized in the last hour.',
      unit: 'none',
      series: { '{{instance}}': 'increase(kask_cassandra_deprioritizations_total[1h])' },
      limits: [1, 5],
      alert: 'KaskNodeFlaps',
    }),
    graph('Cassandra requests in flight', {
      description: 'Requests that wait for a response from Cassandra, and connections to it.',
      unit: 'none',
      series: {
        requests: 'sum(kask_cassandra_requests_in_flight)',
        connections: 'sum(kask_cassandra_connections)',
      },
    }),
    graph('Clock', {
      description: 'Difference between the clock of the process and the clocks of the Cassandra nodes.',
      unit: 's',
      series: { '{{instance}}': 'kask_clock_offset_seconds' },
      limits: [0.1, 0.5],
      alert: 'KaskClockOff',
    }),
  ],
  Logouts: [
    graph('Pending logouts', {
      description: 'Logouts that not every datacenter has acknowledged. Kask repeats them.',
      unit: 'none',
      series: { '{{datacenter}}': 'sum by (datacenter) (kask_pending_deletes)' },
      alert: 'KaskLogoutsPending',
    }),
    graph('Oldest pending logout', {
      description: 'Age of the oldest pending logout. Cassandra keeps hints for three hours.',
      unit: 's',
      series: { '{{datacenter}}': 'max by (datacenter) (kask_pending_deletes_oldest_seconds)' },
      limits: [600, 7200],
      alert: 'KaskLogoutsPendingLong',
    }),
    graph('Responses to logouts', {
      description: '204 means that every datacenter acknowledged the logout. 202 means that it is pending.',
      unit: 'reqps',
      series: { '{{code}}': 'sum by (code) (rate(http_requests_total{method="DELETE"}))' },
      alert: 'KaskLogoutsFail',
    }),
    graph('Pending logouts by outcome', {
      description:
        'Logouts that became pending, were completed later, or were dropped because there were too many.',
      unit: 'ops',
      series: { '{{event}}': 'sum by (event) (rate(kask_pending_deletes_total))' },
      alert: 'KaskLogoutsGivenUp',
    }),
  ],
  'Access, certificates and keys': [
    graph('Refused clients', {
      description: 'Requests refused because the client is unknown or lacks the permission.',
      unit: 'reqps',
      series: { '{{problem}}': 'sum by (problem) (rate(kask_access_refused_total))' },
      alert: 'KaskClientsRefused',
    }),
    graph('Certificates', {
      description: 'Time until the first certificate or revocation list in each file expires.',
      unit: 'dtdurations',
      series: { '{{file}}': 'min by (file) (kask_tls_expiry_timestamp_seconds - time())' },
      alert: 'KaskCertificateExpires',
    }),
    graph('Reloads', {
      description:
        'How often changed TLS files were reloaded in the last hour, by result, and how many processes refuse a changed file now.',
      unit: 'none',
      series: {
        '{{result}}': 'sum by (result) (increase(kask_tls_reloads_total[1h]))',
        'refused now: {{file}}': 'sum by (file) (kask_reload_refused)',
      },
      alert: 'KaskReloadRefused',
    }),
    graph('Reads by encryption key', {
      description: 'Sessions that were read, by the encryption key that decrypted them.',
      unit: 'ops',
      series: { '{{row}} {{key}}': 'sum by (row, key) (rate(kask_encryption_reads_total))' },
      alert: 'KaskEncryptionKeyMissing',
    }),
    graph('Sessions that cannot be decrypted', {
      description: 'The encryption key is missing, or the stored value is damaged.',
      unit: 'ops',
      series: { '{{reason}}': 'sum by (reason) (rate(kask_encryption_decryption_failures_total))' },
      alert: 'KaskSessionsDamaged',
    }),
  ],
  'Stored data': [
    graph('Bytes by namespace', {
      description: 'Bytes written per second, by namespace.',
      unit: 'Bps',
      series: {
        '{{namespace}}': 'sum by (namespace) (rate(kask_namespace_value_bytes_sum{direction="written"}))',
      },
      alert: 'KaskNamespaceGrows',
    }),
    graph('Compared with last week', {
      description: 'Bytes written in the last hour, divided by those in the same hour a week ago.',
      unit: 'none',
      series: {
        '{{namespace}}':
          'sum by (namespace) (datacenter_namespace:kask_bytes_written:rate1h)' +
          ' / sum by (namespace) (datacenter_namespace:kask_bytes_written:rate1h offset 1w)',
      },
      limits: [1.33, 2],
      alert: 'KaskNamespaceGrows',
    }),
    graph('Forecast for 30 days', {
      description: 'Bytes written per second now, and in 30 days if the trend of the last week continues.',
      unit: 'Bps',
      series: {
        '{{datacenter}} now': 'datacenter:kask_bytes_written:rate1h',
        '{{datacenter}} in 30 days': 'predict_linear(datacenter:kask_bytes_written:rate1h[1w], 30 * 86400)',
      },
      alert: 'KaskGrowthPredicted',
    }),
    graph('Operations by namespace', {
      description: 'Reads, writes and logouts per second, by namespace.',
      unit: 'ops',
      series: {
        '{{namespace}} {{operation}}':
          'sum by (namespace, operation) (rate(kask_namespace_operations_total))',
      },
    }),
    graph('Size of values', {
      description: 'Mean size of written values, by namespace.',
      unit: 'bytes',
      series: {
        '{{namespace}}':
          'sum by (namespace) (rate(kask_namespace_value_bytes_sum{direction="written"}))' +
          ' / sum by (namespace) (rate(kask_namespace_value_bytes_count{direction="written"}))',
      },
      alert: 'KaskNamespaceGrows',
    }),
    graph('Large values', {
      description: '99th percentile of the size of written values, by namespace.',
      unit: 'bytes',
      series: {
        '{{namespace}}':
          'histogram_quantile(0.99, sum by (namespace, le) (rate(kask_namespace_value_bytes_bucket{direction="written"})))',
      },
    }),
    graph('Misses by namespace', {
      description:
        'Share of reads that found no session, by namespace. A sudden rise means that users are logged out.',
      unit: 'percentunit',
      series: {
        '{{namespace}}':
          'sum by (namespace) (rate(kask_namespace_operations_total{operation="get", result="miss"}))' +
          ' / sum by (namespace) (rate(kask_namespace_operations_total{operation="get", result=~"ok|miss"}))',
      },
      alert: 'KaskSessionsMissing',
    }),
    graph('Write budget usage', {
      description: 'Share of the write budget that a namespace uses, in the process with the highest share.',
      unit: 'percentunit',
      series: {
        '{{namespace}}':
          'max by (namespace) (rate(kask_namespace_budget_used_bytes_total)' +
          ' / kask_namespace_budget_bytes_per_second)',
      },
      limits: [0.7, 1],
      alert: 'KaskBudgetRefuses',
    }),
    graph('Rejected by limits of namespaces', {
      description:
        'Reads and writes that were answered 429, because they exceeded the write budget or max_concurrent of their namespace.',
      unit: 'ops',
      series: {
        '{{namespace}} {{operation}}':
          'sum by (namespace, operation) (rate(kask_namespace_operations_total{result="over_budget"}))',
      },
      alert: 'KaskBudgetRefuses',
    }),
    graph('Embedded store', {
      description: 'Stored sessions, including expired ones that are not removed yet.',
      unit: 'none',
      series: { '{{instance}}': 'kask_embedded_sessions' },
    }),
  ],
  Processes: [
    table('Versions', {
      description: 'Version and build of each process, and its Node.js version.',
      unit: 'none',
      query: 'kask_build_info',
    }),
    graph('Pool', {
      description: '1 if the process is pooled, 0 if the file in `depool_file` exists.',
      unit: 'none',
      series: { '{{instance}}': 'kask_pooled' },
      alert: 'KaskDepooledLong',
    }),
    graph('Restarts', {
      description: 'How often a process started in the last hour.',
      unit: 'none',
      series: { '{{instance}}': 'changes(process_start_time_seconds[1h])' },
      limits: [1, 3],
      alert: 'KaskRestarts',
    }),
    graph('Dropped log lines', {
      description: 'Log lines that were dropped because an output was unavailable or too slow.',
      unit: 'ops',
      series: { '{{output}}': 'sum by (output) (rate(kask_log_lines_dropped_total))' },
      alert: 'KaskLogLinesDropped',
    }),
    graph('Dropped spans', {
      description: 'Trace spans that could not be sent.',
      unit: 'ops',
      series: { '{{instance}}': 'rate(kask_spans_dropped_total)' },
    }),
  ],
};
