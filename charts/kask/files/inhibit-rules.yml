# Inhibition rules for the alerts in rules.yml. Copy them into alertmanager.yml. Without them, one fault can cause several pages.
# While a source fires, Alertmanager suppresses the targets that have the same values for the labels in `equal`.
# A source is always at least as serious as its targets, so that no rule hides a worse fault (ADR 0031).
# Give pages a `repeat_interval` of 30 minutes, as in ops/prometheus/alertmanager.yml. Otherwise an inhibition can hide a later page for hours.
inhibit_rules:
  # KaskRequestsVanished has no label `datacenter`, so this rule suppresses it only in a Prometheus for a single datacenter.
  - source_matchers: ['alertname="KaskStorageDown"']
    target_matchers:
      - 'alertname=~"KaskRequestsFail|KaskRequestsFailRepeatedly|KaskLogoutsFail|KaskRequestsVanished|KaskReadsVerySlow|KaskReadsSlow|KaskErrorBudgetBurns"'
    equal: [job, kubernetes_namespace, datacenter]
  # The rule above has the symptoms of requests. This rule has those of the nodes and of replication.
  - source_matchers: ['alertname="KaskStorageDown"']
    target_matchers:
      - 'alertname=~"KaskProcessWithoutStorage|KaskDatacenterLost|KaskReplicationFails|KaskLogoutsPending|KaskFallbackInUse|KaskNodeUnreachable|KaskNodeFails"'
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname="KaskDatacenterLost"']
    target_matchers: ['alertname=~"KaskReplicationFails|KaskLogoutsPending|KaskFallbackInUse|KaskReadsSlow"']
    equal: [job, kubernetes_namespace, datacenter]
  # A lost node of the surviving datacenter still opens a ticket.
  - source_matchers: ['alertname="KaskDatacenterLost"']
    target_matchers: ['alertname="KaskNodeUnreachable"']
    equal: [job, kubernetes_namespace, datacenter, cassandra_datacenter]
  - source_matchers: ['alertname="KaskReplicationFails"']
    target_matchers: ['alertname="KaskLogoutsPending"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname="KaskAllDepooled"']
    target_matchers: ['alertname="KaskRequestsVanished"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname="KaskProcessesDown"']
    target_matchers: ['alertname="KaskProcessDown"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname="KaskClientCertificatesRefused"']
    target_matchers: ['alertname="KaskHandshakesFail"']
    equal: [job, kubernetes_namespace]

  # In the remaining rules, source and target are two degrees of one symptom.
  - source_matchers: ['alertname="KaskRequestsFail"']
    target_matchers: ['alertname="KaskRequestsFailRepeatedly"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname=~"KaskRequestsFail|KaskRequestsFailRepeatedly"']
    target_matchers: ['alertname="KaskErrorBudgetBurns"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname="KaskRequestsFail"', 'code=~"499|503|504"']
    target_matchers: ['alertname=~"KaskReadsVerySlow|KaskReadsSlow"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname="KaskReadsVerySlow"']
    target_matchers: ['alertname="KaskReadsSlow"']
    equal: [job, kubernetes_namespace, datacenter]
  - source_matchers: ['alertname=~"KaskCertificateExpiresSoon|KaskSidecarCertificateExpiresSoon"']
    target_matchers: ['alertname=~"KaskCertificateExpires|KaskSidecarCertificateExpires"']
    equal: [job, kubernetes_namespace, file, envoy_tls_certificate]
