# Tests of alerts that need hours or days of data. The interval is half an hour, because promtool would take minutes otherwise.
rule_files: [../../charts/kask/files/rules.yml]
evaluation_interval: 30m

tests:
  - name: three requests in a thousand fail for hours, too few for the alert on one hour
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x600',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="503", method="GET"}',
          values: '0+24x600',
        }
    promql_expr_test:
      - {
          eval_time: 2m,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 5h
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskRequestsFail", severity="page"}', value: 1 }

  - name: a datacenter is depooled for hours
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x600' }
      - { series: 'kask_pooled{job="kask", datacenter="eqiad", instance="a"}', values: '1x9 0x400' }
      - { series: 'kask_pooled{job="kask", datacenter="codfw", instance="b"}', values: '1x410' }
    promql_expr_test:
      - {
          eval_time: 4h,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 5h
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskInstanceUnhealthy", severity="ticket"}', value: 1 }

  - name: one request in a thousand fails for three days
    interval: 1m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x4300' }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="200", method="GET"}',
          values: '0+6000x4300',
        }
      - {
          series: 'http_requests_total{job="kask", datacenter="eqiad", instance="a", code="500", method="GET"}',
          values: '0+6x4300',
        }
    promql_expr_test:
      - eval_time: 70h
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskErrorBudgetBurns", severity="ticket"}', value: 1 }

  - name: one namespace grows by half within a week, a small one by more, and one is new
    interval: 5m
    input_series:
      - { series: 'up{job="kask", datacenter="eqiad", instance="a"}', values: '1x4400' }
      - {
          series: 'kask_namespace_value_bytes_sum{job="kask", datacenter="eqiad", instance="a", namespace="grown", direction="written"}',
          values: '0+15000000x2016 30240000000+22500000x2016',
        }
      - {
          series: 'kask_namespace_value_bytes_sum{job="kask", datacenter="eqiad", instance="a", namespace="steady", direction="written"}',
          values: '0+30000000x4032',
        }
      - {
          series: 'kask_namespace_value_bytes_sum{job="kask", datacenter="eqiad", instance="a", namespace="small", direction="written"}',
          values: '0+100000x2016 201600000+900000x2016',
        }
      - {
          series: 'kask_namespace_value_bytes_sum{job="kask", datacenter="eqiad", instance="a", namespace="new", direction="written"}',
          values: '_x3900 0+30000000x132',
        }
    promql_expr_test:
      - {
          eval_time: 167h,
          expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
          exp_samples: [],
        }
      - eval_time: 200h
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="KaskNamespaceBusy", severity="ticket"}', value: 1 }
      - eval_time: 200h
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="KaskNamespaceBusy", alertstate="firing", job="kask", kask_namespace="grown", reason="growth", severity="ticket"}'
            value: 1
