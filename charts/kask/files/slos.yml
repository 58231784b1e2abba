# The objectives of Kask in the format of Sloth (https://sloth.dev). Sloth's alerts are off, because rules.yml has alerts on
# the same symptoms.
version: prometheus/v1
service: kask
slos:
  - name: requests
    description: At most 0.05 % of the requests fail.
    objective: 99.95
    sli:
      events:
        error_query: sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask", code=~"499|5.."}[{{.window}}]))
        total_query: sum by (job, kubernetes_namespace, datacenter) (rate(http_requests_total{job="kask"}[{{.window}}]))
    alerting: { page_alert: { disable: true }, ticket_alert: { disable: true } }
  # The histogram has no bucket for 20 ms, because its buckets are those of the Go service. The query assumes that two thirds of
  # the reads between 10 and 25 ms take at most 20 ms.
  - name: reads
    description: At least 99 % of the reads take at most 20 ms.
    objective: 99
    sli:
      events:
        error_query: |
          sum by (job, kubernetes_namespace, datacenter) (
            rate(http_request_duration_seconds_count{job="kask", method="GET", code=~"200|404"}[{{.window}}])
            - ignoring (le) rate(http_request_duration_seconds_bucket{job="kask", method="GET", code=~"200|404", le="0.01"}[{{.window}}]) / 3
            - ignoring (le) rate(http_request_duration_seconds_bucket{job="kask", method="GET", code=~"200|404", le="0.025"}[{{.window}}]) * 2 / 3
          )
        total_query: |
          sum by (job, kubernetes_namespace, datacenter) (
            rate(http_request_duration_seconds_count{job="kask", method="GET", code=~"200|404"}[{{.window}}])
          )
    alerting: { page_alert: { disable: true }, ticket_alert: { disable: true } }
