import { graph, heatmap, type Panel, stat, whileUp } from './panels.js';

export const SERVICE_ROWS: Record<string, Panel[]> = {
  'At a glance': [
    stat('Requests', {
      description: 'Session requests per second, including rejected ones.',
      unit: 'reqps',
      query: `sum(${whileUp('instance', 'rate(http_requests_total)')})`,
    }),
    stat('Failed', {
      description: 'Share of requests that failed in the last hour. The objective is 0.05 % over 30 days.',
      unit: 'percentunit',
      query: `max(${whileUp('datacenter', 'datacenter:kask_requests_failed:ratio_rate1h')})`,
      limits: [0.0005, 0.0072],
      alert: 'KaskErrorBudgetBurnsFast',
    }),
    stat('Slow reads', {
      description:
        'Share of reads that took more than 20 ms in the last hour. The objective is 1 % over 30 days.',
      unit: 'percentunit',
      query: `max(${whileUp('datacenter', 'datacenter:kask_reads_slow:ratio_rate1h')})`,
      limits: [0.01, 0.144],
      alert: 'KaskReadBudgetBurnsFast',
    }),
    stat('Serving processes', {
      description:
        'Processes that are pooled and can read from the storage. Yellow if only one is left. The sum hides the loss of a datacenter: select each one.',
      unit: 'none',
      query: 'sum(kask_pooled * kask_storage_up) or vector(0)',
      limits: [2, 1],
      alert: 'KaskGone',
    }),
    stat('Pending logouts', {
      description: 'Logouts that not every datacenter has acknowledged.',
      unit: 'none',
      query: 'sum(kask_pending_deletes)',
      limits: [1, 1000],
      alert: 'KaskLogoutsPending',
    }),
    stat('Deprioritized nodes', {
      description: 'Cassandra nodes that receive requests only if no other replica is available.',
      unit: 'none',
      query: 'max(kask_cassandra_nodes_deprioritized)',
      limits: [1, 2],
      alert: 'KaskNodeDeprioritized',
    }),
    stat('Next certificate expiry', {
      description: 'Time until the first certificate expires. "Certificates" also shows revocation lists.',
      unit: 'dtdurations',
      // A revocation list is valid only for days, so it would hide the certificates.
      query: 'min(kask_tls_expiry_timestamp_seconds{file!="client_crl"} - time())',
      alert: 'KaskCertificateExpires',
    }),
    stat('Clock', {
      description: 'Largest difference between the clock of a process and the clocks of the Cassandra nodes.',
      unit: 's',
      query: 'max(abs(kask_clock_offset_seconds))',
      limits: [0.1, 0.5],
      alert: 'KaskClockOff',
    }),
  ],
  'Traffic and errors': [
    graph('Requests by operation', {
      description: 'GET and HEAD read, POST and PUT write, PATCH renews, and DELETE logs out.',
      unit: 'reqps',
      series: { '{{method}}': 'sum by (method) (rate(http_requests_total))' },
    }),
    graph('Requests by status', {
      description:
        '404 for a read is a miss. 499 means that the client closed the connection before the response.',
      unit: 'reqps',
      series: { '{{code}}': 'sum by (code) (rate(http_requests_total))' },
      alert: 'KaskErrorBudgetBurnsFast',
    }),
    graph('Errors by operation', {
      description: 'Storage operations that failed or were rejected.',
      unit: 'ops',
      series: {
        '{{operation}} {{result}}':
          'sum by (operation, result) (rate(kask_storage_operations_total{result!~"ok|miss"}))',
      },
      alert: 'KaskErrorBudgetBurns',
    }),
    graph('Failed requests', {
      description: 'Share of requests that failed, over the windows of the alerts. The objective is 0.05 %.',
      unit: 'percentunit',
      series: overWindows('datacenter:kask_requests_failed'),
      limits: [0.0005, 0.0072],
      alert: 'KaskErrorBudgetBurnsFast',
    }),
    graph('Slow reads', {
      description:
        'Share of reads that took more than 20 ms, over the windows of the alerts. The objective is 1 %.',
      unit: 'percentunit',
      series: overWindows('datacenter:kask_reads_slow'),
      limits: [0.01, 0.144],
      alert: 'KaskReadBudgetBurnsFast',
    }),
  ],
  Latency: [
    heatmap('Latency of reads', {
      description: 'From the arrival of the request to the end of the response.',
      unit: 's',
      query: latencies('GET|HEAD'),
      alert: 'KaskReadBudgetBurnsFast',
    }),
    heatmap('Latency of writes', {
      description: 'From the arrival of the request to the end of the response.',
      unit: 's',
      query: latencies('POST|PUT'),
    }),
    graph('Reads', {
      description:
        '50th, 99th and 99.9th percentile, including failed reads. The objective for the 99th is 20 ms.',
      unit: 's',
      series: {
        '50 %': latency(0.5, 'GET|HEAD'),
        '99 %': latency(0.99, 'GET|HEAD'),
        '99.9 %': latency(0.999, 'GET|HEAD'),
      },
      limits: [0.02, 0.25],
      alert: 'KaskReadBudgetBurnsFast',
    }),
    graph('Writes and logouts', {
      description: '99th percentile. A logout waits for both datacenters.',
      unit: 's',
      series: { writes: latency(0.99, 'POST|PUT'), logouts: latency(0.99, 'DELETE') },
    }),
    graph('Mean latency of requests and storage', {
      description:
        'Mean duration of requests and of storage operations. The difference is the time spent in Kask.',
      unit: 's',
      series: {
        requests:
          'sum(rate(http_request_duration_seconds_sum)) / sum(rate(http_request_duration_seconds_count))',
        storage:
          'sum(rate(kask_storage_operation_duration_seconds_sum))' +
          ' / sum(rate(kask_storage_operation_duration_seconds_count))',
      },
      alert: 'KaskReadBudgetBurnsFast',
    }),
  ],
  Saturation: [
    graph('Concurrency', {
      description: 'Requests in flight, and the limit above which operations are rejected.',
      unit: 'none',
      series: {
        'requests of {{instance}}': 'kask_http_requests_in_flight',
        'limit of {{instance}}': 'kask_storage_operations_limit',
      },
      alert: 'KaskOverloaded',
    }),
    graph('Rejected for overload', {
      description: 'Operations that were rejected because the storage is overloaded.',
      unit: 'ops',
      series: {
        '{{operation}}': 'sum by (operation) (rate(kask_storage_operations_total{result="rejected"}))',
      },
      alert: 'KaskOverloaded',
    }),
    graph('Event loop lag', {
      description: '99th percentile of the event loop delay, without the sampling interval of 500 ms.',
      unit: 's',
      series: { '{{instance}}': 'nodejs_eventloop_lag_p99_seconds - 0.5' },
      limits: [0.05, 0.2],
      alert: 'KaskReadBudgetBurnsFast',
    }),
    graph('CPU', {
      description: 'CPU cores in use. JavaScript runs on one core, so 1 is close to the maximum.',
      unit: 'none',
      series: { '{{instance}}': 'rate(process_cpu_seconds_total)' },
      limits: [0.7, 0.9],
    }),
    graph('Memory', {
      description: 'Resident memory, used heap, and the memory limit if there is one.',
      unit: 'bytes',
      series: {
        '{{instance}}': 'process_resident_memory_bytes',
        'heap of {{instance}}': 'nodejs_heap_size_used_bytes',
        'limit of {{instance}}': 'kask_memory_limit_bytes < Inf',
      },
      alert: 'KaskMemoryNearLimit',
    }),
    graph('Garbage collection', {
      description: 'Share of time spent in garbage collection.',
      unit: 'percentunit',
      series: { '{{instance}}': 'sum by (instance) (rate(nodejs_gc_duration_seconds_sum))' },
    }),
    graph('Connections', {
      description: 'Open client connections, and their limit.',
      unit: 'none',
      series: {
        '{{instance}}': 'kask_http_connections',
        'limit of {{instance}}': 'kask_http_connections_limit',
      },
      alert: 'KaskConnectionsNearLimit',
    }),
    graph('Connections closed', {
      description: 'Connections that Kask closed or refused, by reason.',
      unit: 'cps',
      series: { '{{reason}}': 'sum by (reason) (rate(kask_http_connections_closed_total))' },
      alert: 'KaskHandshakesFail',
    }),
  ],
};

/** A recorded ratio over the windows of the alerts. */
function overWindows(record: string): Record<string, string> {
  return Object.fromEntries(
    ['5m', '1h', '6h', '3d'].map((window) => [
      `{{datacenter}} ${window}`,
      whileUp('datacenter', `${record}:ratio_rate${window}`),
    ]),
  );
}

function latencies(methods: string): string {
  return `sum by (le) (rate(http_request_duration_seconds_bucket{method=~"${methods}"}))`;
}

function latency(quantile: number, methods: string): string {
  return `histogram_quantile(${quantile}, ${latencies(methods)})`;
}
