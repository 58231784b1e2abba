# For prometheus.yml: scrapes the expiry of the sidecar's certificates (Envoy 1.36 and 1.40 have the metric).
# In Kubernetes, copy the discovery from scrape-kubernetes.yml, with the port `envoy` instead of `management`.
# No alert fires if the metric is missing, so check that a query for it has a result.
scrape_configs:
  - job_name: sidecar-of-kask
    metrics_path: /stats/prometheus
    static_configs:
      - targets: ['kask1.example.org:9361', 'kask2.example.org:9361']
        labels: { datacenter: eqiad }
    metric_relabel_configs:
      - action: keep
        source_labels: [__name__]
        regex: envoy_listener_ssl_certificate_expiration_unix_time_seconds
      # Gives the metric the name of Kask's job. As a label of the whole target, it would count each sidecar as a process.
      - { replacement: kask, target_label: job }
