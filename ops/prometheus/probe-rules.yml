# Pages if a probe of probe-scrape.yml fails. The exporter's start page has the reason.
# Before you stop a host or depool a datacenter for more than two minutes, silence its `url`.
# The probe tests neither the client's permissions nor its `base_uri`. Kask's own alerts report these faults.
groups:
  - name: probe-of-kask
    rules:
      - alert: SessionProbeFails
        expr: probe_success{job="probe-of-kask"} == 0 or up{job="probe-of-kask"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          description: 'The probe of {{ $labels.url }} from {{ $labels.instance }} fails.'
