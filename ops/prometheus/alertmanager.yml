# Routes Kask's alerts by their severity. Replace the two receivers with your own, and append the `inhibit_rules` of
# charts/kask/files/inhibit-rules.yml.
route:
  receiver: tickets
  # A fault of ten processes gives one notification for each datacenter.
  group_by: [alertname, job, kubernetes_namespace, datacenter]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 4h
  routes:
    - matchers: ['severity="page"']
      receiver: pager
      # Keep this at 30 minutes or less. Alertmanager misses the end of an alert that stays suppressed for 15 more minutes
      # (https://github.com/prometheus/alertmanager/issues/226). Its incident then stays open, and if the fault returns,
      # the next page waits for this interval.
      repeat_interval: 30m
receivers:
  - name: pager
    webhook_configs: [{ url: 'https://pager.example.org/alerts' }]
  - name: tickets
    webhook_configs: [{ url: 'https://tickets.example.org/alerts' }]
