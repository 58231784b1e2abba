# Recording rules and alerts of Kask. docs/run/monitoring.md describes how to load them, and docs/run/runbook.md how to respond to alerts.
# `job="kask"` selects the targets. Replace it in the whole file by your own selector of the labels `job` and
# `kubernetes_namespace`. The rules keep these labels, so each deployment has its own alerts.
# One cause should give one page (ADR 0027). So no alert names a process, alerts on settings and clients name no datacenter, and an
# alert that only follows from another one has a clause `unless` with `ALERTS`.
# Alertmanager routes by `namespace` in Kubernetes, so alerts have a namespace of Kask in `kask_namespace`.
groups:
  # Requests that never reach a session cause no error in Kask, as with a wrong base URI, server certificate or firewall.
  - name: kask-traffic
    interval: 30s
    rules:
      # Served requests, and failures that have a page of their own. A 404 counts only if it is the answer to a lookup.
      - record: job:kask_traffic:rate2m
        expr: |
          sum by (job, kubernetes_namespace) (
            rate(http_requests_total{job="kask", code=~"2..|401|403|5.."}[2m])
            or rate(kask_namespace_operations_total{job="kask", result="miss"}[2m])
            or rate(kask_http_connections_closed_total{job="kask", reason="client_certificate"}[2m])
          )
      # The usual request rate. It is recorded only while less than a tenth of it arrives.
      # The usual rate is the second highest of four rates: that of the last hour, and those at this time of day 1, 7 and 14 days ago.
      # So one burst, weekend or earlier outage does not change it. For the earlier days, the rule takes a low quantile of three hours,
      # which allows for a late morning and for summer time. On the first day, all data before the outage take the place of yesterday.
      # The rate must exceed 1.1, so that one browser that polls every second does not count as usual traffic.
      - record: job:kask_traffic_missing:rate2m
        expr: |
          min without (period) (
            topk without (period) (2,
              label_replace(quantile_over_time(0.5, job:kask_traffic:rate2m{job="kask"}[1h]), "period", "hour", "", "")
              or label_replace(
                quantile_over_time(0.1, job:kask_traffic:rate2m{job="kask"}[3h] offset 22h30m)
                or quantile_over_time(0.1, job:kask_traffic:rate2m{job="kask"}[1d] offset 5m),
                "period", "day", "", ""
              )
              or label_replace(quantile_over_time(0.1, job:kask_traffic:rate2m{job="kask"}[3h] offset 6d22h30m), "period", "week", "", "")
              or label_replace(quantile_over_time(0.1, job:kask_traffic:rate2m{job="kask"}[3h] offset 13d22h30m), "period", "fortnight", "", "")
            )
          ) > 1.1 > 10 * job:kask_traffic:rate2m{job="kask"}
      # A long outage becomes the usual traffic, so the alert continues for a day beyond that. Other alerts report that no process
      # can serve in the datacenters that had requests, or that at least half of the processes lack CPU time.
      - alert: KaskRequestsVanished
        expr: |
          max_over_time(job:kask_traffic_missing:rate2m{job="kask"}[1d]) > 10 * job:kask_traffic:rate2m{job="kask"}
          and on (job, kubernetes_namespace) (
            job:kask_traffic_missing:rate2m{job="kask"}
            or last_over_time(ALERTS{job="kask", alertstate="firing", alertname="KaskRequestsVanished"}[15m])
          )
          and on (job, kubernetes_namespace) (
            max_over_time(datacenter:kask_requests:rate5m{job="kask"}[4d]) > 0.1
            and on (job, kubernetes_namespace, datacenter) (up{job="kask"} == 1 unless kask_storage_up{job="kask"} == 0)
          )
          unless on (job, kubernetes_namespace) job:kask_all_depooled:info{job="kask"}
          unless on (job, kubernetes_namespace) (
            avg by (job, kubernetes_namespace) (rate(kask_event_loop_active_seconds_total{job="kask"}[2m]) > bool 0.9) >= 0.5
            and on (job, kubernetes_namespace) ALERTS{job="kask", alertstate="firing", alertname="KaskLacksCpu"}
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Kask serves hardly any requests, so users are probably locked out
          description: 'Kask serves less than a tenth of the usual {{ $value | humanize }} requests a second.'
          runbook_url: docs/run/runbook.md#kaskrequestsvanished
          dashboard: &dashboard /d/kask?var-job={{ $labels.job }}&var-namespace={{ $labels.kubernetes_namespace }}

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

      # Requests for sessions, and requests with a path that no route matches.
      - record: job:kask_attempts:rate5m
        expr: |
          sum by (job, kubernetes_namespace) (
            datacenter:kask_requests:rate5m{job="kask"} or rate(kask_http_route_requests_total{job="kask", route="unmatched", code="404"}[5m])
          )
      # The rate of refusals or wrong paths that a scanner may cause without a page: 5 % of the traffic. A scanner continues at night
      # and on weekends, so the average of a week applies if it is higher. Ten more requests in five minutes allow for chance on a
      # quiet site. The alerts also compare the last two minutes with this rate, so that a single burst ends before they fire.
      - record: job:kask_scanner_allowance:rate5m
        expr: |
          0.05 * (
            avg_over_time(job:kask_attempts:rate5m{job="kask"}[1w]) > job:kask_attempts:rate5m{job="kask"}
            or job:kask_attempts:rate5m{job="kask"}
          ) + 10 / 300
      # Served and forbidden requests, by the permission that they need.
      - record: datacenter_permission:kask_requests:rate5m
        expr: |
          sum by (job, kubernetes_namespace, datacenter, permission, code) (
            label_replace(rate(http_requests_total{job="kask", code=~"2..|403|404", method=~"GET|HEAD"}[5m]), "permission", "read", "", "")
            or label_replace(rate(http_requests_total{job="kask", code=~"2..|403", method=~"POST|PUT|PATCH"}[5m]), "permission", "write", "", "")
            or label_replace(rate(http_requests_total{job="kask", code=~"2..|403", method="DELETE"}[5m]), "permission", "delete", "", "")
          )
      # Connections with a refused client certificate, if they are at least 1 % of the requests. Port scanners and probes show no
      # certificate, and do not count.
      - record: job:kask_certificates_refused:increase3m
        expr: |
          max by (job, kubernetes_namespace) (
            sum by (job, kubernetes_namespace, datacenter) (increase(kask_http_connections_closed_total{job="kask", reason="client_certificate"}[3m])) > 3
            unless sum by (job, kubernetes_namespace, datacenter) (rate(kask_http_connections_closed_total{job="kask", reason="client_certificate"}[3m]))
            / sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask"}[3m])) < 0.01
          )

      # The objectives exclude 401 and 403, but these responses log users out too. The first case is more refusals than a scanner causes.
      # The second case is one missing permission, because writes and deletes can be too few for the first: over 90 % of them get 403,
      # and the five minutes before had refusals too. A scanner without a certificate gets 401. A scanner with a certificate does
      # not count in an idle datacenter, or while more than a tenth of the usual requests of that kind are served.
      # The third clause keeps the alert firing while most requests of a kind get 403. A quiet site would otherwise page again after each pause.
      # The last case is a refused certificate, whose client sends no request. With the offset, a single burst ends before the alert fires.
      - alert: KaskClientsRefused
        expr: |
          (
            sum by (job, kubernetes_namespace) (rate(http_requests_total{job="kask", code=~"401|403"}[2m])) > job:kask_scanner_allowance:rate5m{job="kask"}
            and sum by (job, kubernetes_namespace) (rate(http_requests_total{job="kask", code=~"401|403"}[5m])) > job:kask_scanner_allowance:rate5m{job="kask"}
          ) or sum by (job, kubernetes_namespace) (
            sum without (code) (datacenter_permission:kask_requests:rate5m{job="kask", code="403"}) > 2 / 300
            > 0.9 * sum without (code) (datacenter_permission:kask_requests:rate5m{job="kask"})
            and ignoring (code) datacenter_permission:kask_requests:rate5m{job="kask", code="403"} offset 5m > 0
            and ignoring (permission) datacenter:kask_requests:rate5m{job="kask"} > ignoring (datacenter) group_left job:kask_scanner_allowance:rate5m{job="kask"}
            unless sum without (code) (datacenter_permission:kask_requests:rate5m{job="kask", code!="403"})
            > 0.1 * sum without (code) (avg_over_time(datacenter_permission:kask_requests:rate5m{job="kask", code!="403"}[1d]))
          ) or sum by (job, kubernetes_namespace) (
            sum without (code) (avg_over_time(datacenter_permission:kask_requests:rate5m{job="kask", code="403"}[10m]))
            > 0.5 * sum without (code) (avg_over_time(datacenter_permission:kask_requests:rate5m{job="kask"}[10m]))
            and on (job, kubernetes_namespace) ALERTS{job="kask", alertstate="firing", alertname="KaskClientsRefused", reason=""}
          ) or label_replace(
            job:kask_certificates_refused:increase3m{job="kask"} and job:kask_certificates_refused:increase3m{job="kask"} offset 1m,
            "reason", "certificate", "", ""
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Clients are refused
          description: >-
            {{ $value | humanize }} {{ if $labels.reason }}connections in three minutes had a client certificate that is expired or not trusted.
            {{- else }}requests a second get 401 or 403: over 5 % of all requests, or nearly all reads, writes or deletes.{{ end }}
          runbook_url: docs/run/runbook.md#kaskclientsrefused
          dashboard: *dashboard
      # A burn rate of 14.4 uses 2 % of the 30-day error budget in one hour, and a burn rate of 6 uses 5 % in six hours. The short
      # window ends the alert soon after the last failure. The alert needs more than ten failures, because a high share of few
      # requests is not significant. Each recorded rate counts for 30 s, the evaluation interval.
      # The budget misses four cases: processes without storage may get no requests, logouts are too few to use it up, and neither
      # refused logins nor wrong paths count. 429 does not page, because the operator has asked for it.
      # Wrong paths page if they are over a quarter of the requests of a process, as with a wrong base URI. That share takes more than
      # a minute to build up, so KaskRequestsVanished comes first if all processes have the fault.
      - alert: KaskRequestsFail
        expr: |
          (
            datacenter:kask_requests_failed:ratio_rate1h{job="kask"} > 14.4 * 0.0005
            and datacenter:kask_requests_failed:ratio_rate5m{job="kask"} > 14.4 * 0.0005
            and sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[1h]) * 30 > 10
          ) or (
            datacenter:kask_requests_failed:ratio_rate6h{job="kask"} > 6 * 0.0005
            and datacenter:kask_requests_failed:ratio_rate30m{job="kask"} > 6 * 0.0005
            and sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[6h]) * 30 > 10
          ) or (
            avg by (job, kubernetes_namespace, datacenter) (kask_storage_up{job="kask"}) < 0.5
          ) or (
            sum by (job, kubernetes_namespace, datacenter) (increase(http_requests_total{job="kask", method="DELETE", code=~"499|5.."}[5m])) > 5
            > 0.1 * sum by (job, kubernetes_namespace, datacenter) (increase(http_requests_total{job="kask", method="DELETE"}[5m]))
          ) or (
            sum by (job, kubernetes_namespace, datacenter) (increase(http_requests_total{job="kask", method=~"POST|PUT", code=~"400|413|415"}[5m])) > 10
            > 0.1 * sum by (job, kubernetes_namespace, datacenter) (increase(http_requests_total{job="kask", method=~"POST|PUT"}[5m]))
          ) or (
            sum by (job, kubernetes_namespace, datacenter) (
              sum without (route, code, method) (rate(kask_http_route_requests_total{job="kask", route="unmatched", code="404"}[5m]))
              > sum without (code, method) (rate(http_requests_total{job="kask"}[5m])) / 3
            ) > ignoring (datacenter) group_left job:kask_scanner_allowance:rate5m{job="kask"}
            and sum by (job, kubernetes_namespace, datacenter) (rate(kask_http_route_requests_total{job="kask", route="unmatched", code="404"}[2m]))
            > ignoring (datacenter) group_left job:kask_scanner_allowance:rate5m{job="kask"}
            unless on (job, kubernetes_namespace) max_over_time(ALERTS{job="kask", alertname="KaskRequestsVanished"}[5m])
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Requests fail, and users get errors or are logged out
          description: 'Many requests or logouts fail{{ with $labels.datacenter }} in {{ . }}{{ end }}, or most processes cannot read from the storage.'
          runbook_url: docs/run/runbook.md#kaskrequestsfail
          dashboard: *dashboard
      - alert: KaskErrorBudgetBurns
        expr: |
          datacenter:kask_requests_failed:ratio_rate3d{job="kask"} > 0.0005
          and datacenter:kask_requests_failed:ratio_rate6h{job="kask"} > 0.0005
          and sum_over_time(datacenter:kask_requests_failed:rate5m{job="kask"}[3d]) * 30 > 10
          unless on (job, kubernetes_namespace) max_over_time(ALERTS{job="kask", alertstate="firing", alertname=~"KaskRequestsFail|KaskDatacenterLost"}[6h])
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: More requests fail than the objective allows
          description: '{{ $value | humanizePercentage }} of the requests failed in three days; 0.05 % are allowed.'
          runbook_url: docs/run/runbook.md#kaskerrorbudgetburns
          dashboard: *dashboard
      # Kask cannot count a request that it never reads, so the objectives can miss a shortage of CPU time. KaskRequestsFail can
      # page for the same shortage: it would report other outages later if it waited for this alert.
      - alert: KaskLacksCpu
        expr: count by (job, kubernetes_namespace, datacenter) (rate(kask_event_loop_active_seconds_total{job="kask"}[2m]) > 0.9)
        for: 1m
        labels: { severity: page }
        annotations:
          summary: Kask lacks CPU time, so requests time out and logouts can be lost
          description: 'The event loop is busy for over 90 % of the time in {{ $value }} of the processes.'
          runbook_url: docs/run/runbook.md#kasklackscpu
          dashboard: *dashboard
      # The alert needs more slow reads with each process, because a new one confirms its first 80 reads in all datacenters.
      - alert: KaskReadBudgetBurnsFast
        expr: |
          (
            (
              datacenter:kask_reads_slow:ratio_rate1h{job="kask"} > 14.4 * 0.01
              and datacenter:kask_reads_slow:ratio_rate5m{job="kask"} > 14.4 * 0.01
              and sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[1h]) * 30 > 1000 + 200 * count by (job, kubernetes_namespace, datacenter) (up{job="kask"})
            ) or (
              datacenter:kask_reads_slow:ratio_rate6h{job="kask"} > 6 * 0.01
              and datacenter:kask_reads_slow:ratio_rate30m{job="kask"} > 6 * 0.01
              and sum_over_time(datacenter:kask_reads_slow:rate5m{job="kask"}[6h]) * 30 > 1000 + 200 * count by (job, kubernetes_namespace, datacenter) (up{job="kask"})
            )
          ) unless on (job, kubernetes_namespace, datacenter) (
            max_over_time(ALERTS{job="kask", alertstate="firing", alertname=~"KaskRequestsFail|KaskLacksCpu"}[1h])
            or max_over_time(kask_cassandra_failover_state{job="kask", state=~"remote|catching_up"}[1h]) == 1
            and on (job, kubernetes_namespace) max_over_time(ALERTS{job="kask", alertstate="firing", alertname="KaskDatacenterLost"}[1h])
          )
        for: 5m
        labels: { severity: page }
        annotations:
          summary: Reads are slow
          description: '{{ $value | humanizePercentage }} of the reads took more than 20 ms in the last hours; 1 % is allowed.'
          runbook_url: docs/run/runbook.md#kaskreadbudgetburnsfast
          dashboard: *dashboard

  - name: kask-cluster
    rules:
      # Has no label `datacenter`, because both sides notice the same cause. With `remote_fallback: false`, only pending deletes show it.
      - alert: KaskDatacenterLost
        expr: |
          count by (job, kubernetes_namespace) (
            sum by (job, kubernetes_namespace, datacenter) (kask_cassandra_failover_state{job="kask", state=~"remote|isolated"})
            > 0.5 * sum by (job, kubernetes_namespace, datacenter) (kask_cassandra_failover_state{job="kask"})
            or kask_pending_deletes_oldest_seconds{job="kask"} > 120 and kask_storage_up{job="kask"} == 1
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: A datacenter is lost or cut off
          description: 'Writes and logouts do not reach the Cassandra nodes of every datacenter. Keep clients in one datacenter that works.'
          runbook_url: docs/run/runbook.md#kaskdatacenterlost
          dashboard: *dashboard
      # Cassandra keeps hints for max_hint_window, by default three hours. One hour is left when this alert fires.
      - alert: KaskLogoutsAtRisk
        expr: |
          max by (job, kubernetes_namespace) (kask_pending_deletes_oldest_seconds{job="kask"}) > 7200
          or sum by (job, kubernetes_namespace) (increase(kask_pending_deletes_total{job="kask", event="dropped"}[15m])) > 0
        labels: { severity: page }
        annotations:
          summary: Logouts may never reach a lost datacenter
          description: 'Logouts have been pending for two hours, or are too many to repeat. Cassandra keeps hints for three hours.'
          runbook_url: docs/run/runbook.md#kasklogoutsatrisk
          dashboard: *dashboard
      # By the datacenter of the nodes, according to the process that reaches the fewest.
      - record: datacenter:kask_nodes_down:ratio
        expr: |
          max by (job, kubernetes_namespace, datacenter) (
            label_replace(
              max by (job, kubernetes_namespace, cassandra_datacenter) (1 - kask_cassandra_hosts_up{job="kask"} / (kask_cassandra_hosts{job="kask"} > 0)),
              "datacenter", "$1", "cassandra_datacenter", "(.*)"
            )
          )
      # The same according to the process that reaches the most, which a cut link does not change.
      - record: datacenter:kask_nodes_down:min_ratio
        expr: |
          min by (job, kubernetes_namespace, datacenter) (
            label_replace(
              min by (job, kubernetes_namespace, cassandra_datacenter) (1 - kask_cassandra_hosts_up{job="kask"} / (kask_cassandra_hosts{job="kask"} > 0)),
              "datacenter", "$1", "cassandra_datacenter", "(.*)"
            )
          )
      # The datacenters that KaskDatacenterLost is about to report, or has reported in the last hour.
      - record: datacenter:kask_lost:max1h
        expr: |
          max_over_time(datacenter:kask_nodes_down:ratio{job="kask"}[1h]) > 0.5
          and on (job, kubernetes_namespace) (
            ALERTS{job="kask", alertname="KaskDatacenterLost"}
            or max_over_time(ALERTS{job="kask", alertname="KaskDatacenterLost", alertstate="firing"}[1h])
          )
      # The processes that are left while KaskDatacenterLost fires. Their loss is a second fault.
      - record: datacenter:kask_survivors:count
        expr: |
          sum by (job, kubernetes_namespace, datacenter) (up{job="kask"}) >= 0.5 * count by (job, kubernetes_namespace, datacenter) (up{job="kask"})
          and on (job, kubernetes_namespace) ALERTS{job="kask", alertname="KaskDatacenterLost", alertstate="firing"}
      - alert: KaskNodeUnhealthy
        expr: |
          (
            datacenter:kask_nodes_down:ratio{job="kask"} > 0
            or max by (job, kubernetes_namespace, datacenter) (kask_cassandra_nodes_deprioritized{job="kask"}) > 0
            or max by (job, kubernetes_namespace, datacenter) (increase(kask_cassandra_deprioritizations_total{job="kask"}[1h])) > 4
          ) unless datacenter:kask_lost:max1h{job="kask"}
          or datacenter:kask_nodes_down:min_ratio{job="kask"} > 0 and max_over_time(datacenter:kask_nodes_down:min_ratio{job="kask"}[1h]) <= 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A Cassandra node is down or fails repeatedly
          description: 'Requests succeed on the other nodes{{ with $labels.datacenter }} of {{ . }}{{ end }}, until a second node fails.'
          runbook_url: docs/run/runbook.md#kasknodeunhealthy
          dashboard: *dashboard

  - name: kask-processes
    rules:
      # Leaves out new pods that have not started yet.
      - record: datacenter:kask_up:ratio
        expr: avg by (job, kubernetes_namespace, datacenter) (up{job="kask"} and max_over_time(up{job="kask"}[1d]) == 1)
      # A Prometheus that scrapes one of several datacenters cannot tell whether another one serves.
      - record: job:kask_all_depooled:info
        expr: |
          max by (job, kubernetes_namespace) (kask_pooled{job="kask"}) == 0
          unless (
            count by (job, kubernetes_namespace) (count by (job, kubernetes_namespace, datacenter) (last_over_time(up{job="kask"}[1d]))) == 1
            and count by (job, kubernetes_namespace) (datacenter:kask_nodes_down:ratio{job="kask"}) > 1
          )
      # A datacenter without targets has no `up` series, so the rule looks back. KaskDatacenterLost reports the loss of a whole site.
      - alert: KaskGone
        expr: |
          absent(up{job="kask"})
          or label_replace(job:kask_all_depooled:info{job="kask"}, "reason", "depooled", "", "")
          or count by (job, kubernetes_namespace, datacenter) (last_over_time(up{job="kask"}[1d]))
          unless datacenter:kask_up:ratio{job="kask"} >= 0.5
          unless (datacenter:kask_lost:max1h{job="kask"} unless last_over_time(datacenter:kask_survivors:count{job="kask"}[1d]))
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Most processes of Kask cannot be scraped, or all are depooled
          description: '{{ if $labels.reason }}Every process is depooled.{{ else }}The processes are down, or Prometheus has the wrong targets or rules.{{ end }}'
          runbook_url: docs/run/runbook.md#kaskgone
          dashboard: *dashboard
      # The processes with a fault that no page reports. Each of these rules records one reason.
      - record: instance:kask_unhealthy:info
        labels: { reason: unavailable }
        expr: |
          (up{job="kask"} == 0 and on (job, kubernetes_namespace, datacenter) datacenter:kask_up:ratio{job="kask"} >= 0.5)
          or (
            kask_storage_up{job="kask"} == 0
            or sum without (state) (kask_cassandra_failover_state{job="kask", state=~"remote|isolated"}) > 0
            unless on (job, kubernetes_namespace) max_over_time(ALERTS{job="kask", alertstate="firing", alertname="KaskDatacenterLost"}[1h])
          ) unless on (job, kubernetes_namespace, datacenter) ALERTS{job="kask", alertname="KaskRequestsFail"}
      - record: instance:kask_unhealthy:info
        labels: { reason: restarts }
        expr: changes(process_start_time_seconds{job="kask"}[1h]) > 2
      # Resident memory includes memory that the kernel can reclaim: the Node.js binary (50 MiB), and the file of an embedded store.
      # Without this correction, a pod with the chart's memory limit would reach 90 % under production load.
      - record: instance:kask_unhealthy:info
        labels: { reason: memory }
        expr: |
          (min_over_time(process_resident_memory_bytes{job="kask"}[5m]) - 50 * 1024 * 1024) / kask_memory_limit_bytes{job="kask"} > 0.9
          unless kask_embedded_sessions{job="kask"}
      - record: instance:kask_unhealthy:info
        labels: { reason: connections }
        expr: kask_http_connections{job="kask"} / kask_http_connections_limit{job="kask"} > 0.8
      - record: instance:kask_unhealthy:info
        labels: { reason: log }
        expr: sum without (output) (increase(kask_log_lines_dropped_total{job="kask"}[15m])) > 0
      # A datacenter that was left depooled by mistake cannot take over when another one fails.
      - record: instance:kask_unhealthy:info
        labels: { reason: depooled }
        expr: |
          kask_pooled{job="kask"} == 0
          and on (job, kubernetes_namespace, datacenter) kask_pooled{job="kask"} offset 4h
          unless on (job, kubernetes_namespace, datacenter) max_over_time(kask_pooled{job="kask"}[4h]) == 1
      # The offset ignores a deployment, which stops one process after another. Targets also vanish through autoscaling, so that
      # counts only while a datacenter is lost.
      - alert: KaskInstanceUnhealthy
        expr: |
          count by (job, kubernetes_namespace, datacenter, reason) (
            instance:kask_unhealthy:info{job="kask", reason!="unavailable"}
            or instance:kask_unhealthy:info{job="kask"} and instance:kask_unhealthy:info{job="kask"} offset 5m
          ) or label_replace(
            max_over_time(datacenter:kask_survivors:count{job="kask"}[1d]) - datacenter:kask_survivors:count{job="kask"} > datacenter:kask_survivors:count{job="kask"},
            "reason", "unavailable", "", ""
          )
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: 'A process of Kask needs attention ({{ $labels.reason }})'
          description: 'This affects {{ $value }} of the processes. The query instance:kask_unhealthy:info lists them.'
          runbook_url: docs/run/runbook.md#kaskinstanceunhealthy
          dashboard: *dashboard

  - name: kask-clocks
    rules:
      # The process keeps serving: an offset of all processes means that the clocks of the nodes are wrong.
      - alert: KaskClockFarOff
        expr: max by (job, kubernetes_namespace) (abs(kask_clock_offset_seconds{job="kask"}) > 0.5)
        for: 1m
        labels: { severity: page }
        annotations:
          summary: A clock differs so much that writes may be lost
          description: 'A clock differs by {{ $value | humanizeDuration }} from the clocks of the Cassandra nodes.'
          runbook_url: docs/run/runbook.md#kaskclockfaroff
          dashboard: *dashboard

  # A wrong row secret, table or pattern of keys makes sessions look absent, and causes no error.
  - name: kask-misses
    interval: 30s
    rules:
      # Processes miss over 40 % of their reads, together more than one a second. The limit is 1.1, so that one browser that polls every
      # second with an old cookie stays below it. docs/run/monitoring.md says how to exclude a namespace whose misses are normal.
      - alert: KaskSessionsMissing
        expr: |
          sum by (job, kubernetes_namespace, kask_namespace) (
            label_replace(
              sum without (operation, result) (rate(kask_namespace_operations_total{job="kask", operation="get", result="miss", namespace!~""}[3m]))
              > 0.4 * sum without (operation, result) (rate(kask_namespace_operations_total{job="kask", operation="get", result=~"ok|miss"}[3m])),
              "kask_namespace", "$1", "namespace", "(.*)"
            )
          ) > 1.1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: Sessions are not found, and users are logged out
          description: 'At least one process finds no session for more than 40 % of the reads in namespace {{ $labels.kask_namespace }}.'
          runbook_url: docs/run/runbook.md#kasksessionsmissing
          dashboard: *dashboard
      # The shortest TTL of all processes. The window bridges a restart.
      - record: job:kask_default_ttl_seconds:min
        expr: |
          min by (job, kubernetes_namespace, kask_namespace) (
            label_replace(last_over_time(kask_namespace_default_ttl_seconds{job="kask"}[5m]), "kask_namespace", "$1", "namespace", "(.*)")
          )
      # A short TTL causes too few misses for the alert above, because users log in again. The usual TTL is the median of two days,
      # so the alert ends when the change is undone, or after a day.
      - alert: KaskTtlChanged
        expr: job:kask_default_ttl_seconds:min{job="kask"} != quantile_over_time(0.5, job:kask_default_ttl_seconds:min{job="kask"}[2d])
        labels: { severity: ticket }
        annotations:
          summary: The TTL of sessions has changed
          description: 'Sessions in namespace {{ $labels.kask_namespace }} now {{ if $value }}expire after {{ $value | humanizeDuration }}{{ else }}never expire{{ end }}.'
          runbook_url: docs/run/runbook.md#kaskttlchanged
          dashboard: *dashboard

  - name: kask-clients
    rules:
      # Includes refused certificates: one locked-out server of a large site stays below the 1 % of KaskClientsRefused.
      - alert: KaskHandshakesFail
        expr: sum by (job, kubernetes_namespace, datacenter) (rate(kask_http_connections_closed_total{job="kask", reason=~"tls|client_certificate"}[5m])) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: TLS handshakes of clients fail
          description: '{{ $value | humanize }} handshakes per second fail.'
          runbook_url: docs/run/runbook.md#kaskhandshakesfail
          dashboard: *dashboard
      # The Unix time when each certificate of the Envoy sidecar expires.
      - record: datacenter:kask_sidecar_expiry:min
        expr: min by (job, kubernetes_namespace, datacenter, envoy_tls_certificate) (envoy_listener_ssl_certificate_expiration_unix_time_seconds{job="kask"})
      # The time that was left just after the last renewal, because Envoy does not export the lifetime of a certificate. The rule repeats
      # its own value until the next renewal. Before the first renewal it has no value, and the alerts use only their fixed times.
      - record: datacenter:kask_sidecar_lifetime:seconds
        expr: |
          (datacenter:kask_sidecar_expiry:min{job="kask"} > last_over_time(datacenter:kask_sidecar_expiry:min{job="kask"}[1d] offset 1m)) - time()
          or last_over_time(datacenter:kask_sidecar_lifetime:seconds{job="kask"}[1d]) and datacenter:kask_sidecar_expiry:min{job="kask"}
      # Issuers commonly renew a certificate when a third of its lifetime is left, so both alerts wait for a smaller share. The
      # fixed times keep an authority of ten years from alerting years ahead.
      - alert: KaskCertificateExpires
        expr: |
          min by (job, kubernetes_namespace, datacenter, file) (
            kask_tls_expiry_timestamp_seconds{job="kask"} - time() < 9 * 86400
            unless kask_tls_expiry_timestamp_seconds{job="kask"} - time() > kask_tls_lifetime_seconds{job="kask"} / 4
          ) or (
            datacenter:kask_sidecar_expiry:min{job="kask"} - time() < 9 * 86400
            unless datacenter:kask_sidecar_expiry:min{job="kask"} - time() > datacenter:kask_sidecar_lifetime:seconds{job="kask"} / 4
          )
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A certificate has to be renewed
          description: &expiry >-
            {{ if eq $labels.file "cassandra_node" }}A certificate of a Cassandra node
            {{- else if $labels.file }}{{ print "tls." $labels.file | reReplaceAll "tls.cassandra_" "cassandra.tls." }}
            {{- else }}The {{ $labels.envoy_tls_certificate }} of the sidecar{{ end }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
          runbook_url: docs/run/runbook.md#kaskcertificateexpires
          dashboard: *dashboard
      - alert: KaskCertificateExpiresSoon
        expr: |
          min by (job, kubernetes_namespace, datacenter, file) (
            kask_tls_expiry_timestamp_seconds{job="kask"} - time() < 3 * 86400
            unless kask_tls_expiry_timestamp_seconds{job="kask"} - time() > kask_tls_lifetime_seconds{job="kask"} / 10
          ) or (
            datacenter:kask_sidecar_expiry:min{job="kask"} - time() < 3 * 86400
            unless datacenter:kask_sidecar_expiry:min{job="kask"} - time() > datacenter:kask_sidecar_lifetime:seconds{job="kask"} / 10
          )
        for: 1m
        labels: { severity: page }
        annotations:
          summary: A certificate is about to expire or has expired, which locks users out
          description: *expiry
          runbook_url: docs/run/runbook.md#kaskcertificateexpiressoon
          dashboard: *dashboard
      - alert: KaskReloadRefused
        expr: count by (job, kubernetes_namespace, file) (kask_reload_refused{job="kask"} == 1)
        for: 5m # TLS files are also invalid while a certificate has arrived, but not its key.
        labels: { severity: ticket }
        annotations:
          summary: A changed file cannot be used, so a revocation may have no effect
          description: 'The previous content ({{ $labels.file }}) is still in use in {{ $value }} of the processes.'
          runbook_url: docs/run/runbook.md#kaskreloadrefused
          dashboard: *dashboard
      # A missing key locks users out. With a damaged session, the user can log in again.
      - alert: KaskDecryptionFails
        expr: |
          sum by (job, kubernetes_namespace, reason) (
            increase(kask_encryption_decryption_failures_total{job="kask", reason="unknown_key"}[5m])
            or increase(kask_encryption_decryption_failures_total{job="kask", reason="damaged"}[15m])
          ) > 0
        labels: { severity: '{{ if eq $labels.reason "damaged" }}ticket{{ else }}page{{ end }}' }
        annotations:
          summary: Stored sessions cannot be decrypted
          description: >-
            {{ $value | humanize }} reads found a session {{ if eq $labels.reason "damaged" }}that was changed or moved outside Kask.
            {{- else }}whose encryption key is not in encryption.key_file.{{ end }}
          runbook_url: docs/run/runbook.md#kaskdecryptionfails
          dashboard: *dashboard

  - name: kask-growth
    interval: 1m
    rules:
      # Every datacenter stores all writes, and a switchover does not change their sum.
      - record: job:kask_bytes_written:rate1h
        expr: |
          sum by (job, kubernetes_namespace, kask_namespace) (
            label_replace(rate(kask_namespace_value_bytes_sum{job="kask", direction="written"}[1h]), "kask_namespace", "$1", "namespace", "(.*)")
          )
      # The namespaces with unusual traffic. Each of these rules records one reason.
      # An hour has twice the writes of a week ago, or a day has a third more. The week before has to agree, because the last
      # one may have had an outage or a holiday. Rates below 10 kB/s do not fill a disk. The first day of data is incomplete.
      - record: job:kask_namespace_busy:info
        labels: { reason: growth }
        expr: |
          (
            job:kask_bytes_written:rate1h{job="kask"} > 2 * job:kask_bytes_written:rate1h{job="kask"} offset 1w
            unless job:kask_bytes_written:rate1h{job="kask"} <= 2 * job:kask_bytes_written:rate1h{job="kask"} offset 2w
            or avg_over_time(job:kask_bytes_written:rate1h{job="kask"}[1d]) > 1.33 * avg_over_time(job:kask_bytes_written:rate1h{job="kask"}[1d] offset 1w)
            unless avg_over_time(job:kask_bytes_written:rate1h{job="kask"}[1d]) <= 1.33 * avg_over_time(job:kask_bytes_written:rate1h{job="kask"}[1d] offset 2w)
          ) > 10000
          and job:kask_bytes_written:rate1h{job="kask"} offset 8d
      # The write budget applies to each process.
      - record: job:kask_namespace_busy:info
        labels: { reason: near_budget }
        expr: |
          max by (job, kubernetes_namespace, kask_namespace) (
            label_replace(
              rate(kask_namespace_budget_used_bytes_total{job="kask"}[10m]) / kask_namespace_budget_bytes_per_second{job="kask"},
              "kask_namespace", "$1", "namespace", "(.*)"
            )
          ) > 0.7
          unless on (job, kubernetes_namespace, kask_namespace) ALERTS{job="kask", alertname="KaskNamespaceBusy", alertstate="firing", reason="over_budget"}
      - record: job:kask_namespace_busy:info
        labels: { reason: over_budget }
        expr: |
          sum by (job, kubernetes_namespace, kask_namespace) (
            label_replace(rate(kask_namespace_operations_total{job="kask", result="over_budget"}[5m]), "kask_namespace", "$1", "namespace", "(.*)")
          ) > 0
      - alert: KaskNamespaceBusy
        expr: job:kask_namespace_busy:info{job="kask"}
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A namespace grows, or reaches its limits
          description: >-
            In namespace {{ $labels.kask_namespace }},
            {{ if eq $labels.reason "growth" }}clients write {{ $value | humanize1024 }}B/s, much more than a week ago.
            {{- else if eq $labels.reason "near_budget" }}a process uses {{ $value | humanizePercentage }} of the write budget.
            {{- else }}{{ $value | humanize }} requests a second are rejected with 429.{{ end }}
          runbook_url: docs/run/runbook.md#kasknamespacebusy
          dashboard: *dashboard
