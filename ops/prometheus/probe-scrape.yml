# For prometheus.yml: lets each exporter probe the clients' URL, which is usually a load balancer, and each host behind it.
# A load balancer that routes by path has to forward /healthz.
# Do not probe a session: each probe would count as a miss, and KaskSessionsMissing would page in an idle datacenter.
scrape_configs:
  - job_name: probe-of-kask
    scrape_interval: 30s
    metrics_path: /probe
    params: { module: [kask] }
    static_configs:
      - targets: &exporters ['wiki1.example.org:9115', 'wiki2.example.org:9115']
        labels: { url: 'https://sessions.example.org:8080/healthz' } # the address that the clients use
      - targets: *exporters
        labels: { url: 'https://kask1.example.org:8080/healthz' }
      - targets: *exporters
        labels: { url: 'https://kask2.example.org:8080/healthz' }
    relabel_configs:
      - { source_labels: [url], target_label: __param_target }
