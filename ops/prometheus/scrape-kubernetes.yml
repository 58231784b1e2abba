# For prometheus.yml: scrapes the pods of Kask in the Kubernetes namespace `sessions`, without the Prometheus operator.
# In the chart, set `management.enabled`, and list Prometheus in `networkpolicy.ingress.scrapers`.
# Prometheus needs the right to list and watch the pods. Replace `eqiad` with the name of your datacenter.
# If you change `job_name`, also change `job="kask"` in the rules.
scrape_configs:
  - job_name: kask # another name for each installation
    scrape_interval: 15s
    kubernetes_sd_configs:
      - role: pod
        namespaces: { names: [sessions] }
    relabel_configs:
      - action: keep
        source_labels:
          - __meta_kubernetes_pod_label_app_kubernetes_io_name
          - __meta_kubernetes_pod_container_port_name
          - __meta_kubernetes_pod_phase
        regex: kask;management;Running
      - { source_labels: [__meta_kubernetes_namespace], target_label: kubernetes_namespace }
      - { source_labels: [__meta_kubernetes_pod_name], target_label: instance }
      - { replacement: eqiad, target_label: datacenter }
