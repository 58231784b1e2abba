# Recording rules and alerts of Kask. docs/run/monitoring.md describes how to load them, and docs/run/runbook.md how to respond to alerts.
# `job="kask"` selects the targets. Replace it in the whole file by your own selector of the labels `job`, `kubernetes_namespace`
# and `datacenter`. The rules keep these labels, so each deployment has its own alerts in each datacenter.
groups:
  # Objectives over 30 days: at most 0.05 % of requests fail, and 99 % of reads take at most 20 ms.
  - name: kask-objectives
    interval: 30s
    rules:
      - record: datacenter:kask_requests:rate5m
        expr: sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask"}[5m]))
      # Failures are 5xx, and 499 after more than one second. Clients that close the connection earlier do not do so because
      # Kask is slow. Prometheus 3 writes the bucket bound as 1.0. A missing series counts as 0.
      - record: datacenter:kask_requests_failed:rate5m
        expr: |
          (
            sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask", code=~"5.."}[5m]))
            or 0 * datacenter:kask_requests:rate5m{job="kask"}
          ) + (
            sum by (job, kubernetes_namespace, datacenter) (rate(http_request_duration_seconds_count{job="kask", code="499"}[5m]))
            - sum by (job, kubernetes_namespace, datacenter) (
              rate(http_request_duration_seconds_bucket{job="kask", code="499", le=~"1([.]0)?"}[5m])
            )
            or 0 * datacenter:kask_requests:rate5m{job="kask"}
          )
      # Excludes failed reads, which count as failures.
      - record: datacenter:kask_reads:rate5m
        expr: |
          sum by (job, kubernetes_namespace, datacenter) (
            rate(http_request_duration_seconds_count{job="kask", method=~"GET|HEAD", code=~"200|404"}[5m])
          )
      # There is no 20 ms bucket, because the buckets are those of the Go service. The rule assumes that two thirds of the reads
      # between 10 and 25 ms take at most 20 ms. Usually more do, so the rule overestimates the slow reads.
      - record: datacenter:kask_reads_slow:rate5m
        expr: |
          datacenter:kask_reads:rate5m{job="kask"} - (
            sum by (job, kubernetes_namespace, datacenter) (
              rate(http_request_duration_seconds_bucket{job="kask", method=~"GET|HEAD", code=~"200|404", le="0.01"}[5m])
            )
            + 2 * sum by (job, kubernetes_namespace, datacenter) (
              rate(http_request_duration_seconds_bucket{job="kask", method=~"GET|HEAD", code=~"200|404", le="0.025"}[5m])
            )
          ) / 3

      # Longer windows add up the rates above. Reading all series of three days twice a minute would be too expensive.
      - record: datacenter:kask_requests_failed:ratio_rate5m
        expr: datacenter:kask_requests_failed:rate5m{job="kask"} / datacenter:kask_requests:rate5m{job="kask"}
      - record: datacenter:kask_requests_failed:ratio_rate30m
        expr: sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[30m]) / sum_over_time(datacenter:kask_requests:rate5m{job="kask"}[30m])
      - record: datacenter:kask_requests_failed:ratio_rate1h
        expr: sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[1h]) / sum_over_time(datacenter:kask_requests:rate5m{job="kask"}[1h])
      - record: datacenter:kask_requests_failed:ratio_rate6h
        expr: sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[6h]) / sum_over_time(datacenter:kask_requests:rate5m{job="kask"}[6h])
      - record: datacenter:kask_requests_failed:ratio_rate3d
        expr: sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[3d]) / sum_over_time(datacenter:kask_requests:rate5m{job="kask"}[3d])
      - record: datacenter:kask_reads_slow:ratio_rate5m
        expr: datacenter:kask_reads_slow:rate5m{job="kask"} / datacenter:kask_reads:rate5m{job="kask"}
      - record: datacenter:kask_reads_slow:ratio_rate30m
        expr: sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[30m]) / sum_over_time(datacenter:kask_reads:rate5m{job="kask"}[30m])
      - record: datacenter:kask_reads_slow:ratio_rate1h
        expr: sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[1h]) / sum_over_time(datacenter:kask_reads:rate5m{job="kask"}[1h])
      - record: datacenter:kask_reads_slow:ratio_rate6h
        expr: sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[6h]) / sum_over_time(datacenter:kask_reads:rate5m{job="kask"}[6h])
      - record: datacenter:kask_reads_slow:ratio_rate3d
        expr: sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[3d]) / sum_over_time(datacenter:kask_reads:rate5m{job="kask"}[3d])

      # A burn rate of 14.4 uses 2 % of the 30-day error budget in one hour, and a burn rate of 6 uses 5 % in six hours. The short
      # window ends the alert soon after the last failure. The alert needs more than ten failures, because a high share of few
      # requests is not significant. Each recorded rate counts for 30 s, the evaluation interval.
      - alert: KaskErrorBudgetBurnsFast
        expr: |
          (
            datacenter:kask_requests_failed:ratio_rate1h{job="kask"} > 14.4 * 0.0005
            and datacenter:kask_requests_failed:ratio_rate5m{job="kask"} > 14.4 * 0.0005
            and sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[1h]) * 30 > 10
          ) or (
            datacenter:kask_requests_failed:ratio_rate6h{job="kask"} > 6 * 0.0005
            and datacenter:kask_requests_failed:ratio_rate30m{job="kask"} > 6 * 0.0005
            and sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[6h]) * 30 > 10
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Requests fail, and users are logged out
          description: '{{ $value | humanizePercentage }} of the requests failed in the last hours; 0.05 % are allowed.'
          runbook_url: docs/run/runbook.md#kaskerrorbudgetburnsfast
          dashboard: &dashboard /d/kask?var-job={{ $labels.job }}&var-namespace={{ $labels.kubernetes_namespace }}{{ with $labels.datacenter }}&var-datacenter={{ . }}{{ end }}
      - alert: KaskErrorBudgetBurns
        expr: |
          datacenter:kask_requests_failed:ratio_rate3d{job="kask"} > 0.0005
          and datacenter:kask_requests_failed:ratio_rate6h{job="kask"} > 0.0005
          and sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[3d]) * 30 > 10
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: More requests fail than the objective allows
          description: '{{ $value | humanizePercentage }} of the requests failed in three days; 0.05 % are allowed.'
          runbook_url: docs/run/runbook.md#kaskerrorbudgetburns
          dashboard: *dashboard
      - alert: KaskReadBudgetBurnsFast
        expr: |
          (
            datacenter:kask_reads_slow:ratio_rate1h{job="kask"} > 14.4 * 0.01
            and datacenter:kask_reads_slow:ratio_rate5m{job="kask"} > 14.4 * 0.01
            and sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[1h]) * 30 > 10
          ) or (
            datacenter:kask_reads_slow:ratio_rate6h{job="kask"} > 6 * 0.01
            and datacenter:kask_reads_slow:ratio_rate30m{job="kask"} > 6 * 0.01
            and sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[6h]) * 30 > 10
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Reads are slow
          description: '{{ $value | humanizePercentage }} of the reads took more than 20 ms in the last hours; 1 % is allowed.'
          runbook_url: docs/run/runbook.md#kaskreadbudgetburnsfast
          dashboard: *dashboard
      - alert: KaskReadBudgetBurns
        expr: |
          datacenter:kask_reads_slow:ratio_rate3d{job="kask"} > 0.01
          and datacenter:kask_reads_slow:ratio_rate6h{job="kask"} > 0.01
          and sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[3d]) * 30 > 10
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: More reads are slow than the objective allows
          description: '{{ $value | humanizePercentage }} of the reads took more than 20 ms in three days; 1 % is allowed.'
          runbook_url: docs/run/runbook.md#kaskreadbudgetburns
          dashboard: *dashboard

  - name: kask-processes
    rules:
      # A datacenter without targets has no `up` series, so the rule compares with an hour ago.
      - alert: KaskGone
        expr: |
          absent(up{job="kask"})
          or sum by (job, kubernetes_namespace, datacenter) (up{job="kask"}) == 0
          or count by (job, kubernetes_namespace, datacenter) (up{job="kask"} offset 1h)
          unless count by (job, kubernetes_namespace, datacenter) (up{job="kask"})
        for: 2m
        labels: { severity: page }
        annotations:
          summary: No process of Kask can be scraped
          description: 'No process is running, or Prometheus has the wrong targets or rules.'
          runbook_url: docs/run/runbook.md#kaskgone
          dashboard: *dashboard
      - alert: KaskInstanceDown
        expr: up{job="kask"} == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A process of Kask cannot be scraped
          description: '{{ $labels.instance }} has not answered Prometheus for ten minutes.'
          runbook_url: docs/run/runbook.md#kaskinstancedown
          dashboard: *dashboard
      - alert: KaskRestarts
        expr: changes(process_start_time_seconds{job="kask"}[1h]) > 2
        labels: { severity: ticket }
        annotations:
          summary: A process of Kask restarts repeatedly
          description: '{{ $labels.instance }} started {{ $value }} times within an hour.'
          runbook_url: docs/run/runbook.md#kaskrestarts
          dashboard: *dashboard
      # A datacenter that was left depooled by mistake cannot take over when another one fails.
      - alert: KaskDepooledLong
        expr: max by (job, kubernetes_namespace, datacenter) (kask_pooled{job="kask"}) == 0
        for: 4h
        labels: { severity: ticket }
        annotations:
          summary: A datacenter has been depooled for hours
          description: 'Every process of the datacenter has been depooled for four hours.'
          runbook_url: docs/run/runbook.md#kaskdepooledlong
          dashboard: *dashboard
      - alert: KaskDepooledEverywhere
        expr: max by (job, kubernetes_namespace) (kask_pooled{job="kask"}) == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Every process is depooled
          description: 'Every process in every datacenter is depooled.'
          runbook_url: docs/run/runbook.md#kaskdepooledeverywhere
          dashboard: *dashboard
      # Resident memory includes memory that the kernel can reclaim: the Node.js binary (50 MiB), and the file of an embedded store.
      # Without this correction, a pod with the chart's memory limit would reach 90 % under production load.
      - alert: KaskMemoryNearLimit
        expr: |
          (process_resident_memory_bytes{job="kask"} - 50 * 1024 * 1024)
          / kask_memory_limit_bytes{job="kask"} > 0.9
          unless kask_embedded_sessions{job="kask"}
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A process is near its memory limit
          description: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit. The kernel kills a process that exceeds the limit.'
          runbook_url: docs/run/runbook.md#kaskmemorynearlimit
          dashboard: *dashboard
      - alert: KaskLogLinesDropped
        expr: sum by (job, kubernetes_namespace, datacenter, output) (increase(kask_log_lines_dropped_total{job="kask"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: Log lines are dropped
          description: '{{ $value | humanize }} log lines to {{ $labels.output }} were dropped because the output is unavailable or too slow.'
          runbook_url: docs/run/runbook.md#kaskloglinesdropped
          dashboard: *dashboard

  - name: kask-storage
    rules:
      - alert: KaskStorageDown
        expr: avg by (job, kubernetes_namespace, datacenter) (kask_storage_up{job="kask"}) < 0.5
        for: 1m
        labels: { severity: page }
        annotations:
          summary: Most processes cannot read from the storage
          description: 'Only {{ $value | humanizePercentage }} of the processes can read from the storage.'
          runbook_url: docs/run/runbook.md#kaskstoragedown
          dashboard: *dashboard
      # A pause of the local nodes causes a fallback of a few seconds, which ends before this alert fires.
      - alert: KaskUsesRemoteDatacenter
        expr: sum by (job, kubernetes_namespace, datacenter) (kask_cassandra_failover_state{job="kask", state="remote"}) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: Processes use the Cassandra nodes of another datacenter
          description: 'Processes whose local Cassandra nodes are down or catching up: {{ $value }}. Requests succeed, but take longer.'
          runbook_url: docs/run/runbook.md#kaskusesremotedatacenter
          dashboard: *dashboard
      - alert: KaskReplicationFails
        expr: sum by (job, kubernetes_namespace, datacenter) (kask_cassandra_failover_state{job="kask", state="isolated"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: Writes do not reach every datacenter
          description: 'Processes whose writes at EACH_QUORUM fail: {{ $value }}. Users who change their datacenter can be logged out.'
          runbook_url: docs/run/runbook.md#kaskreplicationfails
          dashboard: *dashboard
      - alert: KaskInstanceWithoutStorage
        expr: kask_storage_up{job="kask"} == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: One process cannot read from the storage
          description: '{{ $labels.instance }} has not been able to read from the storage for ten minutes.'
          runbook_url: docs/run/runbook.md#kaskinstancewithoutstorage
          dashboard: *dashboard
      - alert: KaskOverloaded
        expr: |
          sum by (job, kubernetes_namespace, datacenter) (rate(kask_storage_operations_total{job="kask", result="rejected"}[5m]))
          / sum by (job, kubernetes_namespace, datacenter) (rate(kask_storage_operations_total{job="kask"}[5m])) > 0.001
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The storage is overloaded
          description: '{{ $value | humanizePercentage }} of the operations are rejected with 503 because the storage is overloaded.'
          runbook_url: docs/run/runbook.md#kaskoverloaded
          dashboard: *dashboard
      - alert: KaskNodeDeprioritized
        expr: max by (job, kubernetes_namespace, datacenter) (kask_cassandra_nodes_deprioritized{job="kask"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A Cassandra node is deprioritized
          description: 'Cassandra nodes that a process has deprioritized: {{ $value }}. Requests succeed on other nodes.'
          runbook_url: docs/run/runbook.md#kasknodedeprioritized
          dashboard: *dashboard
      - alert: KaskNodeFlaps
        expr: max by (job, kubernetes_namespace, datacenter) (increase(kask_cassandra_deprioritizations_total{job="kask"}[1h])) > 4
        labels: { severity: ticket }
        annotations:
          summary: A Cassandra node is deprioritized repeatedly
          description: 'A process deprioritized Cassandra nodes {{ $value | humanize }} times within an hour.'
          runbook_url: docs/run/runbook.md#kasknodeflaps
          dashboard: *dashboard
      - alert: KaskNodeDown
        expr: max by (job, kubernetes_namespace, datacenter) (kask_cassandra_hosts{job="kask"} - kask_cassandra_hosts_up{job="kask"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A Cassandra node is down
          description: 'Cassandra nodes that are down according to a process: {{ $value }}, including other datacenters.'
          runbook_url: docs/run/runbook.md#kasknodedown
          dashboard: *dashboard
      # The process keeps serving: an offset of all processes means that the clocks of the nodes are wrong.
      - alert: KaskClockOff
        expr: abs(kask_clock_offset_seconds{job="kask"}) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A clock differs from the clocks of the Cassandra nodes
          description: 'The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from the clocks of the Cassandra nodes.'
          runbook_url: docs/run/runbook.md#kaskclockoff
          dashboard: *dashboard
      - alert: KaskClockFarOff
        expr: abs(kask_clock_offset_seconds{job="kask"}) > 0.5
        for: 1m
        labels: { severity: page }
        annotations:
          summary: A clock differs so much that writes may be lost
          description: 'The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from the clocks of the Cassandra nodes.'
          runbook_url: docs/run/runbook.md#kaskclockfaroff
          dashboard: *dashboard

  - name: kask-logouts
    rules:
      # Without our extension, MediaWiki ignores failed logouts, so only this alert reports them. Pending logouts get 202 and have their own alerts.
      - alert: KaskLogoutsFail
        expr: |
          sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask", method="DELETE", code=~"499|5.."}[10m]))
          / sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask", method="DELETE"}[10m])) > 0.01
          and sum by (job, kubernetes_namespace, datacenter) (increase(http_requests_total{job="kask", method="DELETE", code=~"499|5.."}[10m])) > 5
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Logouts fail
          description: '{{ $value | humanizePercentage }} of the logouts failed. The sessions may still exist.'
          runbook_url: docs/run/runbook.md#kasklogoutsfail
          dashboard: *dashboard
      - alert: KaskLogoutsPending
        expr: sum by (job, kubernetes_namespace, datacenter) (kask_pending_deletes{job="kask"}) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Logouts are pending
          description: 'Logouts that not every datacenter has acknowledged: {{ $value }}.'
          runbook_url: docs/run/runbook.md#kasklogoutspending
          dashboard: *dashboard
      # Cassandra keeps hints for max_hint_window, by default three hours. One hour is left when this alert fires.
      - alert: KaskLogoutsPendingLong
        expr: max by (job, kubernetes_namespace, datacenter) (kask_pending_deletes_oldest_seconds{job="kask"}) > 7200
        labels: { severity: ticket }
        annotations:
          summary: Logouts have been pending for two hours
          description: 'The oldest pending logout is {{ $value | humanizeDuration }} old. Cassandra keeps hints for three hours.'
          runbook_url: docs/run/runbook.md#kasklogoutspendinglong
          dashboard: *dashboard
      - alert: KaskLogoutsGivenUp
        expr: sum by (job, kubernetes_namespace, datacenter) (increase(kask_pending_deletes_total{job="kask", event="dropped"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: Pending logouts are dropped
          description: '{{ $value | humanize }} logouts were dropped because too many are pending. Kask does not repeat them.'
          runbook_url: docs/run/runbook.md#kasklogoutsgivenup
          dashboard: *dashboard

  # A wrong row secret, table or pattern of keys makes sessions look absent, and causes no error.
  - name: kask-misses
    interval: 30s
    rules:
      # More than 40 % of the reads miss, and more than one a second. The limit is 1.1, so that one browser that polls every
      # second with an old cookie stays below it. docs/run/monitoring.md says how to exclude a namespace whose misses are normal.
      - alert: KaskSessionsMissing
        expr: |
          sum without (operation, result) (rate(kask_namespace_operations_total{job="kask", operation="get", result="miss", namespace!~""}[3m]))
          / sum without (operation, result) (rate(kask_namespace_operations_total{job="kask", operation="get", result=~"ok|miss"}[3m])) > 0.4
          and sum without (operation, result) (rate(kask_namespace_operations_total{job="kask", operation="get", result="miss"}[3m])) > 1.1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: Sessions are not found, and users are logged out
          description: '{{ $labels.instance }} finds no session for {{ $value | humanizePercentage }} of the reads in namespace {{ $labels.namespace }}.'
          runbook_url: docs/run/runbook.md#kasksessionsmissing
          dashboard: *dashboard

  - name: kask-clients
    rules:
      # The objectives exclude 401 and 403, but these responses log users out too.
      - alert: KaskClientsRefused
        expr: |
          sum by (job, kubernetes_namespace, datacenter) (rate(kask_access_refused_total{job="kask"}[5m]))
          / sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask"}[5m])) > 0.01
          and sum by (job, kubernetes_namespace, datacenter) (increase(kask_access_refused_total{job="kask"}[5m])) > 10
        for: 5m
        labels: { severity: page }
        annotations:
          summary: Clients are refused
          description: '{{ $value | humanizePercentage }} of the requests are refused with 401 or 403.'
          runbook_url: docs/run/runbook.md#kaskclientsrefused
          dashboard: *dashboard
      # Such a client sends no request, so no other alert sees it. Port scanners and probes show no certificate, and do not count.
      - alert: KaskClientCertificateRefused
        expr: |
          sum by (job, kubernetes_namespace, datacenter) (increase(kask_http_connections_closed_total{job="kask", reason="client_certificate"}[3m])) > 3
          unless sum by (job, kubernetes_namespace, datacenter) (rate(kask_http_connections_closed_total{job="kask", reason="client_certificate"}[3m]))
          / sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask"}[3m])) < 0.01
        for: 3m
        labels: { severity: page }
        annotations:
          summary: The certificate of a client is refused, and its users are locked out
          description: '{{ $value | humanize }} connections in three minutes had a client certificate that is expired, revoked or not trusted.'
          runbook_url: docs/run/runbook.md#kaskclientcertificaterefused
          dashboard: *dashboard
      # Includes refused certificates: one locked-out server of a large site stays below the 1 % of the alert above.
      - alert: KaskHandshakesFail
        expr: sum by (job, kubernetes_namespace, datacenter) (rate(kask_http_connections_closed_total{job="kask", reason=~"tls|client_certificate"}[5m])) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: TLS handshakes of clients fail
          description: '{{ $value | humanize }} handshakes per second fail.'
          runbook_url: docs/run/runbook.md#kaskhandshakesfail
          dashboard: *dashboard
      - alert: KaskConnectionsNearLimit
        expr: kask_http_connections{job="kask"} / kask_http_connections_limit{job="kask"} > 0.8
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: Client connections are near their limit
          description: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of limits.connections. At the limit, Kask closes idle connections to accept new ones.'
          runbook_url: docs/run/runbook.md#kaskconnectionsnearlimit
          dashboard: *dashboard
      # Issuers commonly renew a certificate when a third of its lifetime is left, so both alerts wait for a smaller share. The
      # fixed times keep an authority of ten years from alerting years ahead. Revocation lists are often renewed later.
      - alert: KaskCertificateExpires
        expr: |
          min by (job, kubernetes_namespace, datacenter, file) (
            (
              kask_tls_expiry_timestamp_seconds{job="kask", file!="client_crl"} - time() < 9 * 86400
              or kask_tls_expiry_timestamp_seconds{job="kask", file="client_crl"} - time() < 2 * 86400
            ) unless kask_tls_expiry_timestamp_seconds{job="kask"} - time() > kask_tls_lifetime_seconds{job="kask"} / 4
          )
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A certificate has to be renewed
          description: 'tls.{{ $labels.file }} expires in {{ $value | humanizeDuration }}.'
          runbook_url: docs/run/runbook.md#kaskcertificateexpires
          dashboard: *dashboard
      - alert: KaskCertificateExpiresSoon
        expr: |
          min by (job, kubernetes_namespace, datacenter, file) (
            (
              kask_tls_expiry_timestamp_seconds{job="kask", file!="client_crl"} - time() < 3 * 86400
              or kask_tls_expiry_timestamp_seconds{job="kask", file="client_crl"} - time() < 43200
            ) unless kask_tls_expiry_timestamp_seconds{job="kask"} - time() > kask_tls_lifetime_seconds{job="kask"} / 10
          )
        for: 1m
        labels: { severity: page }
        annotations:
          summary: A certificate is about to expire, and then no client can connect
          description: 'tls.{{ $labels.file }} expires in {{ $value | humanizeDuration }}.'
          runbook_url: docs/run/runbook.md#kaskcertificateexpiressoon
          dashboard: *dashboard
      - alert: KaskReloadRefused
        expr: kask_reload_refused{job="kask"} == 1
        for: 5m # TLS files are also invalid while a certificate has arrived, but not its key.
        labels: { severity: ticket }
        annotations:
          summary: A changed file cannot be used, so a revocation may have no effect
          description: '{{ $labels.instance }} still uses the previous content ({{ $labels.file }}).'
          runbook_url: docs/run/runbook.md#kaskreloadrefused
          dashboard: *dashboard
      - alert: KaskEncryptionKeyMissing
        expr: sum by (job, kubernetes_namespace, datacenter) (increase(kask_encryption_decryption_failures_total{job="kask", reason="unknown_key"}[5m])) > 0
        labels: { severity: page }
        annotations:
          summary: Sessions are encrypted with a key that is not in the key file
          description: '{{ $value | humanize }} reads failed in five minutes because the encryption key of the session is not in encryption.key_file.'
          runbook_url: docs/run/runbook.md#kaskencryptionkeymissing
          dashboard: *dashboard
      - alert: KaskSessionsDamaged
        expr: sum by (job, kubernetes_namespace, datacenter) (increase(kask_encryption_decryption_failures_total{job="kask", reason="damaged"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: Stored sessions are damaged
          description: '{{ $value | humanize }} reads found no session because values in the table were changed or moved.'
          runbook_url: docs/run/runbook.md#kasksessionsdamaged
          dashboard: *dashboard

  - name: kask-growth
    interval: 1m
    rules:
      - record: datacenter_namespace:kask_bytes_written:rate1h
        expr: sum by (job, kubernetes_namespace, datacenter, namespace) (rate(kask_namespace_value_bytes_sum{job="kask", direction="written"}[1h]))
      - record: datacenter:kask_bytes_written:rate1h
        expr: sum by (job, kubernetes_namespace, datacenter) (datacenter_namespace:kask_bytes_written:rate1h{job="kask"})
      # Fires if an hour has twice the writes of a week ago, or a day has a third more. Rates below 10 kB/s do not fill a disk.
      - alert: KaskNamespaceGrows
        expr: |
          (
            datacenter_namespace:kask_bytes_written:rate1h{job="kask"} > 2 * datacenter_namespace:kask_bytes_written:rate1h{job="kask"} offset 1w
            or avg_over_time(datacenter_namespace:kask_bytes_written:rate1h{job="kask"}[1d])
            > 1.33 * avg_over_time(datacenter_namespace:kask_bytes_written:rate1h{job="kask"}[1d] offset 1w)
          ) > 10000
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: A namespace grows
          description: '{{ $value | humanize1024 }}B/s are written to namespace {{ $labels.namespace }}, much more than a week ago.'
          runbook_url: docs/run/runbook.md#kasknamespacegrows
          dashboard: *dashboard
      # Extrapolates the last week. Does not fire without data from six days ago.
      - alert: KaskGrowthPredicted
        expr: |
          (
            predict_linear(datacenter:kask_bytes_written:rate1h{job="kask"}[1w], 30 * 86400)
            > 1.5 * avg_over_time(datacenter:kask_bytes_written:rate1h{job="kask"}[1d])
            and datacenter:kask_bytes_written:rate1h{job="kask"} offset 6d
          ) > 10000
        for: 6h
        labels: { severity: ticket }
        annotations:
          summary: Writes will grow by half within 30 days
          description: 'If the trend of the last week continues, {{ $value | humanize1024 }}B/s will be written in 30 days.'
          runbook_url: docs/run/runbook.md#kaskgrowthpredicted
          dashboard: *dashboard
      # The write budget applies to each process.
      - alert: KaskBudgetNear
        expr: |
          max by (job, kubernetes_namespace, datacenter, namespace) (
            rate(kask_namespace_budget_used_bytes_total{job="kask"}[5m])
            / kask_namespace_budget_bytes_per_second{job="kask"}
          ) > 0.7
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A namespace is near its write budget
          description: 'A process uses {{ $value | humanizePercentage }} of the write budget of namespace {{ $labels.namespace }}.'
          runbook_url: docs/run/runbook.md#kaskbudgetnear
          dashboard: *dashboard
      - alert: KaskBudgetRefuses
        expr: sum by (job, kubernetes_namespace, datacenter, namespace) (rate(kask_namespace_operations_total{job="kask", result="over_budget"}[5m])) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A namespace exceeds its limits, and requests are rejected
          description: '{{ $value | humanize }} reads and writes per second in namespace {{ $labels.namespace }} are rejected with 429.'
          runbook_url: docs/run/runbook.md#kaskbudgetrefuses
          dashboard: *dashboard
