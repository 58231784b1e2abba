# Run by `promtool test rules ops/prometheus/rules.test.yml`, and by test/integration/monitoring/observability.e2e-spec.ts. Each test lists
# all firing alerts, so it also fails for unexpected ones.
rule_files: [../../charts/kask/files/rules.yml]
evaluation_interval: 1m

tests:
  - name: no alert fires in normal operation
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x180' }
      - { series: 'up{job="kask", datacenter="codfw", instance="b"}', values: '1x180' }
      - {
          series: 'process_start_time_seconds{job="kask", datacenter="eqiad", instance="a"}',
          values: '1000x180',
        }
      - {
          series: 'process_resident_memory_bytes{job="kask", datacenter="eqiad", instance="a"}',
          values: '100e6x180',
        }
      - {
          series: 'kask_memory_limit_bytes{job="kask", datacenter="eqiad", instance="a"}',
          values: '150e6x180',
        }
      - { series: 'kask_pooled{job="kask", datacenter="eqiad", instance="a"}', values: '1x180' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="a"}', values: '1x180' }
      - {
          series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}',
          values: '6x180',
        }
      - {
          series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}',
          values: '6x180',
        }
      - {
          series: 'kask_cassandra_nodes_deprioritized{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x180',
        }
      - {
          series: 'kask_cassandra_deprioritizations_total{job="kask", datacenter="eqiad", instance="a"}',
          values: '7x180',
        }
      # NaN before the first measurement, then a few milliseconds.
      - {
          series: 'kask_clock_offset_seconds{job="kask", datacenter="eqiad", instance="a"}',
          values: 'NaN NaN -0.004x178',
        }
      - { series: 'kask_pending_deletes{job="kask", datacenter="eqiad", instance="a"}', values: '0x180' }
      - {
          series: 'kask_pending_deletes_oldest_seconds{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x180',
        }
      - {
          series: 'kask_pending_deletes_total{job="kask", datacenter="eqiad", instance="a", event="dropped"}',
          values: '0x180',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="403", method="GET"}',
          values: '0+1x180',
        }
      - { series: 'kask_http_connections{job="kask", datacenter="eqiad", instance="a"}', values: '300x180' }
      - {
          series: 'kask_http_connections_limit{job="kask", datacenter="eqiad", instance="a"}',
          values: '4000x180',
        }
      - {
          series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="tls"}',
          values: '0+5x180',
        }
      - {
          series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}',
          values: '2592000x180',
        }
      # The certificate arrived before its key.
      - {
          series: 'kask_reload_refused{job="kask", datacenter="eqiad", instance="a", file="tls"}',
          values: '0x9 1x3 0x166',
        }
      - {
          series: 'kask_encryption_decryption_failures_total{job="kask", datacenter="eqiad", instance="a", reason="unknown_key"}',
          values: '0x180',
        }
      - {
          series: 'kask_encryption_decryption_failures_total{job="kask", datacenter="eqiad", instance="a", reason="damaged"}',
          values: '0x180',
        }
      - {
          series: 'kask_log_lines_dropped_total{job="kask", datacenter="eqiad", instance="a", output="stdout"}',
          values: '0x180',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="set", result="over_budget"}',
          values: '0x180',
        }
      - {
          series: 'kask_namespace_value_bytes_sum{job="kask", datacenter="eqiad", instance="a", namespace="other", direction="written"}',
          values: '0+3000000x180',
        }
      # 110 requests/s. Of 6,000 reads per minute, 5,970 take at most 10 ms. A few requests fail.
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x180',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="503", method="GET"}',
          values: '0+1x180',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="204", method="DELETE"}',
          values: '0+600x180',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="503", method="DELETE"}',
          values: '0x180',
        }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.01"}',
          values: '0+5970x180',
        }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.025"}',
          values: '0+5985x180',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x180',
        }
      # Cancelled requests do not count as failures, even if there are as many as reads.
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="499", method="GET"}',
          values: '0+6000x180',
        }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="499", method="GET", le="1"}',
          values: '0+6000x180',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="499", method="GET"}',
          values: '0+6000x180',
        }
      # Metrics of other services.
      - {
          series: 'http_requests_total{job="wiki", datacenter="eqiad", instance="w", code="500", method="GET"}',
          values: '0+6000x180',
        }
      - {
          series: 'process_start_time_seconds{job="wiki", datacenter="eqiad", instance="w"}',
          values: '0+60x180',
        }
      - { series: 'up{job="wiki", datacenter="eqiad", instance="w"}', values: '0x180' }
    promql_expr_test:
      - { eval_time: 30m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - { eval_time: 2h, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 30m
        expr: round(datacenter:kask_reads_slow:ratio_rate5m * 1e6)
        exp_samples: [{ labels: '{job="kask", datacenter="eqiad"}', value: 3333 }]
      - eval_time: 30m
        expr: round(datacenter:kask_requests_failed:ratio_rate5m * 1e6)
        exp_samples: [{ labels: '{job="kask", datacenter="eqiad"}', value: 79 }]

  - name: one request in fifty fails, with 503 or without a response, in one of two datacenters
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad"}', values: '1x180' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", code="200", method="GET"}',
          values: '0+5880x180',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="codfw", code="200", method="GET"}',
          values: '0+5880x180',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", code="503", method="GET"}',
          values: '0x60 0+60x20 1200x100',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", code="499", method="GET"}',
          values: '0x60 0+60x20 1200x100',
        }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", code="499", method="GET", le="1.0"}',
          values: '0x180',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", code="499", method="GET"}',
          values: '0x60 0+60x20 1200x100',
        }
    promql_expr_test:
      - { eval_time: 62m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 90m
        expr: round(datacenter:kask_requests_failed:ratio_rate1h * 1e4)
        exp_samples:
          - { labels: '{job="kask", datacenter="eqiad"}', value: 66 }
          - { labels: '{job="kask", datacenter="codfw"}', value: 0 }
    alert_rule_test:
      - eval_time: 80m
        alertname: KaskRequestsFail
        exp_alerts:
          - exp_labels: { job: kask, datacenter: eqiad, severity: page }
            exp_annotations:
              summary: Requests fail, and users get errors or are logged out
              description: Many requests or logouts fail in eqiad, or most processes cannot read from the storage.
              runbook_url: docs/run/runbook.md#kaskrequestsfail
              dashboard: /d/kask?var-job=kask&var-namespace=
      - eval_time: 62m
        alertname: KaskRequestsFail
        exp_alerts: []
      # Half an hour after the last failure, although the rate over one hour is still too high.
      - eval_time: 115m
        alertname: KaskRequestsFail
        exp_alerts: []

  - name: five of six requests fail within an hour, too few for an alert
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x120' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0x60 0+1x1 1x59',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="500", method="GET"}',
          values: '0x60 0+1x5 5x55',
        }
    promql_expr_test:
      - {
          eval_time: 63m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - {
          eval_time: 100m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: one read in five takes more than 25 ms
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x120' }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.01"}',
          values: '0+4200x120',
        }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.025"}',
          values: '0+4800x120',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x120',
        }
    promql_expr_test:
      - {
          eval_time: 1m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 10m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskReadBudgetBurnsFast", severity="page"}', value: 1 }

  - name: some reads fail, and the others are fast
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x60' }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.01"}',
          values: '0+6000x60',
        }
      - {
          series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.025"}',
          values: '0+6000x60',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x60',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="504", method="GET"}',
          values: '0+6000x60',
        }
    promql_expr_test:
      - {
          eval_time: 30m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: nothing is scraped
    interval: 1m
    input_series:
      - { series: 'up{job="wiki", instance="w"}', values: '1x60' }
    promql_expr_test:
      - {
          eval_time: 1m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 5m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", severity="page"}', value: 1 }
    alert_rule_test:
      - eval_time: 5m
        alertname: KaskGone
        exp_alerts:
          - exp_labels: { job: kask, severity: page }
            exp_annotations:
              summary: Most processes of Kask cannot be scraped, or all are depooled
              description: The processes are down, or Prometheus has the wrong targets or rules.
              runbook_url: docs/run/runbook.md#kaskgone
              dashboard: /d/kask?var-job=kask&var-namespace=

  - name: one datacenter is down and later has no targets, and the other has lost one of two processes
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x9 0x60 _x100' }
      - { series: 'up{job="kask", datacenter="codfw", instance="b"}', values: '1x9 0x160' }
      - { series: 'up{job="kask", datacenter="codfw", instance="c"}', values: '1x170' }
    promql_expr_test:
      - {
          eval_time: 10m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 15m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", severity="page"}', value: 1 }
      - eval_time: 25m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", severity="page"}', value: 1 }
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }
      - eval_time: 90m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", severity="page"}', value: 1 }
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }

  - name: two new pods take four minutes to start beside an old one
    interval: 1m
    input_series:
      - { series: 'up{job="kask", instance="a"}', values: '1x20' }
      - { series: 'up{job="kask", instance="b"}', values: '_x5 0x4 1x10' }
      - { series: 'up{job="kask", instance="c"}', values: '_x5 0x4 1x10' }
    promql_expr_test:
      - { eval_time: 20m, expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', exp_samples: [] }

  - name: one process restarts every ten minutes, another restarts once
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'process_start_time_seconds{job="kask", datacenter="eqiad", instance="a"}',
          values: '1000x9 1600x9 2200x9 2800x9 3400x9',
        }
      - {
          series: 'process_start_time_seconds{job="kask", datacenter="eqiad", instance="b"}',
          values: '1000x9 1600x40',
        }
    promql_expr_test:
      - {
          eval_time: 25m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 35m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }

  - name: both datacenters are depooled
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - { series: 'kask_pooled{job="kask", datacenter="eqiad", instance="a"}', values: '1x9 0x400' }
      - { series: 'kask_pooled{job="kask", datacenter="codfw", instance="b"}', values: '1x9 0x400' }
    promql_expr_test:
      - {
          eval_time: 10m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 13m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", severity="page"}', value: 1 }

  - name: a process is near its memory limit, another has no limit, and a third is under production load
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'process_resident_memory_bytes{job="kask", datacenter="eqiad", instance="a"}',
          values: '100e6x9 195e6x60',
        }
      - {
          series: 'kask_memory_limit_bytes{job="kask", datacenter="eqiad", instance="a"}',
          values: '150e6x70',
        }
      - {
          series: 'process_resident_memory_bytes{job="kask", datacenter="eqiad", instance="b"}',
          values: '900e6x70',
        }
      - {
          series: 'kask_memory_limit_bytes{job="kask", datacenter="eqiad", instance="b"}',
          values: 'Inf+0x70',
        }
      - {
          series: 'process_resident_memory_bytes{job="kask", datacenter="eqiad", instance="c"}',
          values: '146e6x70',
        }
      - {
          series: 'kask_memory_limit_bytes{job="kask", datacenter="eqiad", instance="c"}',
          values: '157e6x70',
        }
    promql_expr_test:
      - {
          eval_time: 15m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 25m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }

  - name: log lines to syslog are dropped
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_log_lines_dropped_total{job="kask", datacenter="eqiad", instance="a", output="syslog"}',
          values: '0x9 0+10x3 30x60',
        }
      - {
          series: 'kask_log_lines_dropped_total{job="kask", datacenter="eqiad", instance="a", output="stdout"}',
          values: '0x70',
        }
    promql_expr_test:
      - {
          eval_time: 9m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 17m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }
      - {
          eval_time: 40m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: all but one process lose the storage
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="a"}', values: '1x9 0x40' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="b"}', values: '1x9 0x40' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="c"}', values: '1x50' }
    promql_expr_test:
      - {
          eval_time: 10m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 13m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskRequestsFail", severity="page"}', value: 1 }
      - eval_time: 25m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskRequestsFail", severity="page"}', value: 1 }

  - name: one process of three loses the storage
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="a"}', values: '1x9 0x40' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="b"}', values: '1x50' }
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="c"}', values: '1x50' }
    promql_expr_test:
      - {
          eval_time: 15m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 25m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }

  - name: a node is deprioritized
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_cassandra_nodes_deprioritized{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 1x20 0x20',
        }
      - {
          series: 'kask_cassandra_deprioritizations_total{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 1x40',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskNodeUnhealthy", severity="ticket"}', value: 1 }
      - {
          eval_time: 35m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: a node is repeatedly deprioritized and recovers
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_cassandra_nodes_deprioritized{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 0x20',
        }
      - {
          series: 'kask_cassandra_deprioritizations_total{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 1 1 2 2 3 3 4 4 5 5 6 6 7 7 8 8 9 9 10 10 10x60',
        }
    promql_expr_test:
      - {
          eval_time: 14m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskNodeUnhealthy", severity="ticket"}', value: 1 }
      - {
          eval_time: 95m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: the processes fall back after two pauses in a row, and later for long
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x60'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="remote"}'
        values: '0x9 1 1 0x6 1x40'
    promql_expr_test:
      - eval_time: 12m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 23m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost"}', value: 1 }

  - name: one process of two falls back
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x60'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="remote"}'
        values: '1x60'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="c", state="local"}'
        values: '1x60'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", datacenter="eqiad"}', value: 1 }

  - name: a site is lost, and then the processes of the other one
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x30 0x30'
      - series: 'up{job="kask", datacenter="codfw", instance="b"}'
        values: '1x9 0x50'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="isolated"}'
        values: '0x9 1x20 stale'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x9 0x20 stale'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost"}', value: 1 }
      - eval_time: 35m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", datacenter="eqiad"}', value: 1 }

  - name: the link is cut for a minute, and then the targets of one datacenter disappear
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x12 stale'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="isolated"}'
        values: '0x9 1 0 0 stale'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="codfw", instance="b", state="isolated"}'
        values: '0x9 1 0x110'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x9 0 3 3 stale'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="codfw", instance="b", cassandra_datacenter="eqiad"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="codfw", instance="b", cassandra_datacenter="eqiad"}'
        values: '3x9 0 3x110'
      - series: 'up{job="kask", datacenter="codfw", instance="b"}'
        values: '1x120'
    promql_expr_test:
      - eval_time: 17m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", datacenter="eqiad"}', value: 1 }
      - eval_time: 110m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", datacenter="eqiad"}', value: 1 }

  - name: the targets of one datacenter disappear while the link is cut
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x30 stale'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="isolated"}'
        values: '0x9 1x20 stale'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="codfw", instance="b", state="isolated"}'
        values: '0x9 1x110'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x9 0x20 stale'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="codfw", instance="b", cassandra_datacenter="eqiad"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="codfw", instance="b", cassandra_datacenter="eqiad"}'
        values: '3x9 0x110'
      - series: 'up{job="kask", datacenter="codfw", instance="b"}'
        values: '1x120'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost"}', value: 1 }
      - eval_time: 35m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost"}', value: 1 }
          - { labels: '{alertname="KaskGone", datacenter="eqiad"}', value: 1 }

  - name: a site is lost with its targets, and then a node and the pool of the other one
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x60'
      - series: 'up{job="kask", datacenter="codfw", instance="b"}'
        values: '1x9 stale'
      - series: 'kask_pooled{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x20 0x40'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="isolated"}'
        values: '0x9 1x20 stale'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x9 0x20 stale'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}'
        values: '3x20 2x40'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost"}', value: 1 }
      - eval_time: 28m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost"}', value: 1 }
          - { labels: '{alertname="KaskGone"}', value: 1 }
          - { labels: '{alertname="KaskNodeUnhealthy", datacenter="eqiad"}', value: 1 }

  - name: the processes of a site stay down after its nodes have returned
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x120'
      - series: 'up{job="kask", datacenter="codfw", instance="b"}'
        values: '1x9 stale'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="isolated"}'
        values: '0x9 1x20 0x90'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x9 0x20 3x90'
    promql_expr_test:
      - eval_time: 80m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 95m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskGone", datacenter="codfw"}', value: 1 }

  - name: a firewall keeps the processes from the remote nodes
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x60'
      - series: 'kask_cassandra_failover_state{job="kask", datacenter="eqiad", instance="a", state="local"}'
        values: '1x60'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '0x60'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskNodeUnhealthy", datacenter="codfw"}', value: 1 }

  - name: the only datacenter that this Prometheus scrapes is depooled, and there is another one
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x60'
      - series: 'kask_pooled{job="kask", datacenter="eqiad", instance="a"}'
        values: '0x60'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}'
        values: '3x60'
      - series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x120'
      - series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="codfw"}'
        values: '3x60'
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: two new processes of a quiet site confirm their first reads
    interval: 1m
    input_series:
      - series: 'up{job="kask", datacenter="eqiad", instance="a"}'
        values: '1x120'
      - series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}'
        values: '0+10x120'
      - series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.01"}'
        values: '0+10x60 600x15 610+10x45'
      - series: 'http_request_duration_seconds_bucket{job="kask", datacenter="eqiad", instance="a", code="200", method="GET", le="0.025"}'
        values: '0+10x60 600x15 610+10x45'
    promql_expr_test:
      - eval_time: 77m
        expr: count by (alertname, datacenter) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: one process has another row secret for a small namespace
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="ok"}',
          values: '0+6000x60',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="miss"}',
          values: '0+180x60',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="small", operation="get", result="ok"}',
          values: '0+300x60',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="small", operation="get", result="miss"}',
          values: '0+9x60',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="b", namespace="other", operation="get", result="ok"}',
          values: '0+6000x60',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="b", namespace="other", operation="get", result="miss"}',
          values: '0+180x60',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="b", namespace="small", operation="get", result="ok"}',
          values: '0+300x30 9150+150x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="b", namespace="small", operation="get", result="miss"}',
          values: '0+9x30 429+159x29',
        }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, kask_namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 34m
        expr: count by (alertname, kask_namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskSessionsMissing", kask_namespace="small"}', value: 1 }

  - name: a typo in a pattern sends keys to a namespace that had no reads
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="sessions", operation="get", result="ok"}',
          values: '0+6000x30 180000x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="sessions", operation="get", result="miss"}',
          values: '0+180x30 5400x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="ok"}',
          values: '0x30 3000+3000x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="miss"}',
          values: '0x30 3180+3180x29',
        }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, kask_namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 34m
        expr: count by (alertname, kask_namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskSessionsMissing", kask_namespace="other"}', value: 1 }

  - name: a small namespace has more misses while a large one has fewer
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="anonymous", operation="get", result="ok"}',
          values: '0+4200x30 130500+4500x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="anonymous", operation="get", result="miss"}',
          values: '0+1800x30 55500+1500x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="central", operation="get", result="ok"}',
          values: '0+600x30 18290+290x29',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="central", operation="get", result="miss"}',
          values: '0x30 310+310x29',
        }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, kask_namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 35m
        expr: count by (alertname, kask_namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskSessionsMissing", kask_namespace="central"}', value: 1 }

  - name: clients switch to an idle datacenter that has another key file
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="ok"}'
        values: '0x60'
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="miss"}'
        values: '0x30 450+450x29'
    promql_expr_test:
      - eval_time: 30m
        expr: count_over_time(ALERTS{alertstate="firing"}[30m])
        exp_samples: []
      - eval_time: 33m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskSessionsMissing", severity="page"}', value: 1 }

  - name: all reads miss from the first start
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="ok"}'
        values: '0x60'
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="miss"}'
        values: '0+450x60'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskSessionsMissing", severity="page"}', value: 1 }

  - name: a browser polls a small site every second with an old cookie
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="ok"}'
        values: '0+60x60'
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="miss"}'
        values: '0+2x30 122+62x29'
    promql_expr_test:
      - eval_time: 60m
        expr: count_over_time(ALERTS{alertstate="firing"}[60m])
        exp_samples: []

  - name: a crawler raises the misses of a large site to a third
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="ok"}'
        values: '0+6000x60'
      - series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="get", result="miss"}'
        values: '0+180x30 8400+3000x29'
    promql_expr_test:
      - eval_time: 60m
        expr: count_over_time(ALERTS{alertstate="firing"}[60m])
        exp_samples: []

  - name: a node is down
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_cassandra_hosts{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}',
          values: '6x60',
        }
      - {
          series: 'kask_cassandra_hosts_up{job="kask", datacenter="eqiad", instance="a", cassandra_datacenter="eqiad"}',
          values: '6x9 5x50',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskNodeUnhealthy", severity="ticket"}', value: 1 }

  - name: one clock is 0.3 s slow, another 0.8 s fast
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_clock_offset_seconds{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 -0.3x50',
        }
      - {
          series: 'kask_clock_offset_seconds{job="kask", datacenter="eqiad", instance="b"}',
          values: '0x19 0.8x40',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 18m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskClockFarOff", severity="page"}', value: 1 }
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskClockFarOff", severity="page"}', value: 1 }

  # `sum(rate(…{code=~"5.."}[5m])) > 5` is the paging alert that operators of the Go service have.
  - name: logouts are pending for hours because the other datacenter is unreachable, with `remote_fallback` off
    interval: 1m
    input_series:
      - { series: 'kask_storage_up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="202", method="DELETE"}',
          values: '0x9 0+6000x300',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="202", method="DELETE"}',
          values: '0x9 0+6000x300',
        }
      - {
          series: 'kask_pending_deletes{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 0+6000x300',
        }
      - {
          series: 'kask_pending_deletes_oldest_seconds{job="kask", datacenter="eqiad", instance="a"}',
          values: '0x9 0+60x300',
        }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost", severity="page"}', value: 1 }
      - eval_time: 150m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDatacenterLost", severity="page"}', value: 1 }
          - { labels: '{alertname="KaskLogoutsAtRisk", severity="page"}', value: 1 }
      - {
          eval_time: 150m,
          expr: 'sum(rate(http_request_duration_seconds_count{code=~"5.."}[5m])) > 5',
          exp_samples: [],
        }

  - name: logouts fail
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x60' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+1000000x60',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="503", method="DELETE"}',
          values: '0x9 0+600x50',
        }
      - {
          series: 'http_request_duration_seconds_count{job="kask", datacenter="eqiad", instance="a", code="503", method="DELETE"}',
          values: '0x9 0+600x50',
        }
    promql_expr_test:
      - { eval_time: 11m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 16m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskRequestsFail", severity="page"}', value: 1 }
      - eval_time: 16m
        expr: sum(rate(http_request_duration_seconds_count{code=~"5.."}[5m])) > 5
        exp_samples: [{ labels: '{}', value: 10 }]

  - name: requests to one of two deployments with the same job fail
    interval: 1m
    input_series:
      - { series: 'up{job="kask", kubernetes_namespace="sessionstore", instance="a"}', values: '1x60' }
      - { series: 'up{job="kask", kubernetes_namespace="echostore", instance="b"}', values: '1x60' }
      - {
          series: 'http_requests_total{job="kask", kubernetes_namespace="sessionstore", instance="a", code="200", method="GET"}',
          values: '0+1000000x60',
        }
      - {
          series: 'http_requests_total{job="kask", kubernetes_namespace="echostore", instance="b", code="500", method="GET"}',
          values: '0+60x60',
        }
    promql_expr_test:
      - eval_time: 30m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="KaskRequestsFail", alertstate="firing", job="kask", kubernetes_namespace="echostore", severity="page"}'
            value: 1

  - name: too many logouts are pending
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_pending_deletes_total{job="kask", datacenter="eqiad", instance="a", event="dropped"}',
          values: '0x9 0+5x3 15x60',
        }
    promql_expr_test:
      - {
          eval_time: 9m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 12m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskLogoutsAtRisk", severity="page"}', value: 1 }
      - {
          eval_time: 40m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: clients lose their permission
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x60',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="403", method="GET"}',
          values: '0x9 0+600x50',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskClientsRefused", severity="page"}', value: 1 }

  - name: the certificate of the only client of a small site expires
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="client_certificate"}'
        values: '0x10 3+3x20'
      - series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}'
        values: '0+6x10 60x20'
    promql_expr_test:
      - eval_time: 10m
        expr: count_over_time(ALERTS{alertstate="firing"}[10m])
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskClientsRefused", severity="page"}', value: 1 }

  - name: a process that has never had a request refuses client certificates
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="client_certificate"}'
        values: '0+60x20'
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskClientsRefused", severity="page"}', value: 1 }

  - name: an operator tries a wrong certificate on an idle process
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="client_certificate"}'
        values: '0x10 8x20'
    promql_expr_test:
      - eval_time: 30m
        expr: count_over_time(ALERTS{alertstate="firing"}[30m])
        exp_samples: []

  - name: a forgotten job of a large site has an expired certificate
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="client_certificate"}'
        values: '0+6x30'
      - series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}'
        values: '0+6000x30'
    promql_expr_test:
      - eval_time: 30m
        expr: count_over_time(ALERTS{alertstate="firing"}[30m])
        exp_samples: []

  - name: one application server of a large site has an expired certificate
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="client_certificate"}'
        values: '0+900x30'
      - series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}'
        values: '0+120000x30'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskHandshakesFail", severity="ticket"}', value: 1 }

  - name: handshakes fail
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="tls"}',
          values: '0x9 0+120x50',
        }
      - {
          series: 'kask_http_connections_closed_total{job="kask", datacenter="eqiad", instance="a", reason="idle"}',
          values: '0+6000x60',
        }
    promql_expr_test:
      - {
          eval_time: 15m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskHandshakesFail", severity="ticket"}', value: 1 }

  - name: connections are near their limit
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_http_connections{job="kask", datacenter="eqiad", instance="a"}',
          values: '300x9 3900x50',
        }
      - {
          series: 'kask_http_connections_limit{job="kask", datacenter="eqiad", instance="a"}',
          values: '4000x60',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }

  - name: certificates of two processes expire in eight days, and an authority in six hours
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      # Time begins at 0 in these tests.
      - {
          series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}',
          values: '691200x60',
        }
      - {
          series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="b", file="cert"}',
          values: '691200x60',
        }
      - {
          series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="client_ca"}',
          values: '21600x60',
        }
      - {
          series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cassandra_ca"}',
          values: '31536000x60',
        }
    promql_expr_test:
      - {
          eval_time: 0m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 2 }
          - { labels: '{alertname="KaskCertificateExpiresSoon", severity="page"}', value: 1 }
    alert_rule_test:
      - eval_time: 20m
        alertname: KaskCertificateExpiresSoon
        exp_alerts:
          - exp_labels: { job: kask, datacenter: eqiad, file: client_ca, severity: page }
            exp_annotations:
              summary: A certificate is about to expire or has expired, which locks users out
              description: tls.client_ca expires in 5h 40m 0s.
              runbook_url: docs/run/runbook.md#kaskcertificateexpiressoon
              dashboard: /d/kask?var-job=kask&var-namespace=

  - name: the certificate of a Cassandra node has expired, and that of Kask for Cassandra is about to
    interval: 1m
    input_series:
      - { series: 'kask_tls_expiry_timestamp_seconds{job="kask", file="cassandra_node"}', values: '60x5' }
      - { series: 'kask_tls_expiry_timestamp_seconds{job="kask", file="cassandra_cert"}', values: '600x5' }
    alert_rule_test:
      - eval_time: 5m
        alertname: KaskCertificateExpiresSoon
        exp_alerts:
          - exp_labels: { job: kask, file: cassandra_node, severity: page }
            exp_annotations:
              summary: A certificate is about to expire or has expired, which locks users out
              description: A certificate of a Cassandra node has expired.
              runbook_url: docs/run/runbook.md#kaskcertificateexpiressoon
              dashboard: /d/kask?var-job=kask&var-namespace=
          - exp_labels: { job: kask, file: cassandra_cert, severity: page }
            exp_annotations:
              summary: A certificate is about to expire or has expired, which locks users out
              description: cassandra.tls.cert expires in 5m 0s.
              runbook_url: docs/run/runbook.md#kaskcertificateexpiressoon
              dashboard: /d/kask?var-job=kask&var-namespace=

  - name: a certificate of 24 hours is renewed when a third is left
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '32400x59 90000x60'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '86400x600'
    promql_expr_test:
      - eval_time: 2h
        expr: count_over_time(ALERTS{alertstate="firing"}[2h])
        exp_samples: []

  - name: a certificate of 24 hours is not renewed when a third is left
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '28800x600'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '86400x600'
    promql_expr_test:
      - eval_time: 2h
        expr: count_over_time(ALERTS{alertstate="firing"}[2h])
        exp_samples: []
      - eval_time: 130m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
      - eval_time: 340m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
          - { labels: '{alertname="KaskCertificateExpiresSoon", severity="page"}', value: 1 }

  - name: the certificate of a sidecar reaches its last three days
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x60' }
      - series: 'envoy_listener_ssl_certificate_expiration_unix_time_seconds{job="kask", datacenter="eqiad", instance="a", envoy_tls_certificate="certificate"}'
        values: '261000x60'
      - series: 'envoy_listener_ssl_certificate_expiration_unix_time_seconds{job="kask", datacenter="eqiad", instance="a", envoy_tls_certificate="client_ca"}'
        values: '31536000x60'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
    alert_rule_test:
      - eval_time: 40m
        alertname: KaskCertificateExpiresSoon
        exp_alerts:
          - exp_labels: { job: kask, datacenter: eqiad, envoy_tls_certificate: certificate, severity: page }
            exp_annotations:
              summary: A certificate is about to expire or has expired, which locks users out
              description: The certificate of the sidecar expires in 2d 23h 50m 0s.
              runbook_url: docs/run/runbook.md#kaskcertificateexpiressoon
              dashboard: /d/kask?var-job=kask&var-namespace=

  - name: a sidecar gets a certificate of one hour, its pod is replaced, and the next renewal fails
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x60' }
      - series: 'envoy_listener_ssl_certificate_expiration_unix_time_seconds{job="kask", datacenter="eqiad", instance="a", envoy_tls_certificate="certificate"}'
        values: '1200 3660x20 stale'
      - series: 'envoy_listener_ssl_certificate_expiration_unix_time_seconds{job="kask", datacenter="eqiad", instance="b", envoy_tls_certificate="certificate"}'
        values: '_x25 3660x35'
    promql_expr_test:
      - eval_time: 45m
        expr: count_over_time(ALERTS{alertstate="firing"}[45m])
        exp_samples: []
      - eval_time: 57m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
          - { labels: '{alertname="KaskCertificateExpiresSoon", severity="page"}', value: 1 }

  - name: a certificate of one hour pages before it expires
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '3600x60'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '3600x600'
    promql_expr_test:
      - eval_time: 45m
        expr: count_over_time(ALERTS{alertstate="firing"}[45m])
        exp_samples: []
      - eval_time: 56m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
          - { labels: '{alertname="KaskCertificateExpiresSoon", severity="page"}', value: 1 }

  - name: certificates of 28 days and of a year have ten days left, and an authority of ten years has one year left
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '864000x60'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '2419200x600'
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cassandra_cert"}'
        values: '864000x60'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="cassandra_cert"}'
        values: '31536000x600'
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="client_ca"}'
        values: '31536000x60'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="client_ca"}'
        values: '315360000x600'
    promql_expr_test:
      - eval_time: 1h
        expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        exp_samples: []

  - name: a certificate of a year reaches its last three days
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - series: 'kask_tls_expiry_timestamp_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '261000x60'
      - series: 'kask_tls_lifetime_seconds{job="kask", datacenter="eqiad", instance="a", file="cert"}'
        values: '31536000x600'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
      - eval_time: 40m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskCertificateExpires", severity="ticket"}', value: 1 }
          - { labels: '{alertname="KaskCertificateExpiresSoon", severity="page"}', value: 1 }

  - name: changed permissions cannot be loaded
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_reload_refused{job="kask", datacenter="eqiad", instance="a", file="settings"}',
          values: '0x9 1x20 0x30',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskReloadRefused", severity="ticket"}', value: 1 }
      - {
          eval_time: 35m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: sessions cannot be decrypted
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_encryption_decryption_failures_total{job="kask", datacenter="eqiad", instance="a", reason="unknown_key"}',
          values: '0x9 0+3x30 90x10',
        }
      - {
          series: 'kask_encryption_decryption_failures_total{job="kask", datacenter="eqiad", instance="a", reason="damaged"}',
          values: '0x29 1x40',
        }
    promql_expr_test:
      - {
          eval_time: 9m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 12m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDecryptionFails", severity="page"}', value: 1 }
      - eval_time: 32m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskDecryptionFails", severity="page"}', value: 1 }
          - { labels: '{alertname="KaskDecryptionFails", severity="ticket"}', value: 1 }
      - {
          eval_time: 60m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }

  - name: one namespace is near its write budget, another is not
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x60' }
      - {
          series: 'kask_namespace_budget_bytes_per_second{job="kask", datacenter="eqiad", instance="a", namespace="echo"}',
          values: '1000x60',
        }
      - {
          series: 'kask_namespace_budget_bytes_per_second{job="kask", datacenter="eqiad", instance="a", namespace="other"}',
          values: '1000x60',
        }
      - series: 'kask_namespace_budget_used_bytes_total{job="kask", datacenter="eqiad", instance="a", namespace="echo"}'
        values: '0+6000x10 60000+54000x50'
      - {
          series: 'kask_namespace_budget_used_bytes_total{job="kask", datacenter="eqiad", instance="a", namespace="other"}',
          values: '0+6000x60',
        }
    promql_expr_test:
      - {
          eval_time: 15m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: [{ labels: '{alertname="KaskNamespaceBusy", severity="ticket"}', value: 1 }]

  - name: one namespace exceeds its write budget
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="echo", operation="set", result="over_budget"}',
          values: '0x9 0+60x50',
        }
      - {
          series: 'kask_namespace_operations_total{job="kask", datacenter="eqiad", instance="a", namespace="other", operation="set", result="over_budget"}',
          values: '0x60',
        }
    promql_expr_test:
      - {
          eval_time: 12m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 20m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskNamespaceBusy", severity="ticket"}', value: 1 }
