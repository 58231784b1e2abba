# The secrets in this file are public. Never deploy them.
# Enables everything that is off by default.
docker:
  registry: registry.example.org
  pull_secrets: [registry]
main_app:
  base_uri: sessions/v1
  cassandra:
    hosts: [cassandra.example.org]
  certs:
    # Replace PEM with the content of the files.
    cassandra: { ca: PEM }
    kask: { cert: PEM, key: PEM }
  limits:
    memory: 400Mi
  env:
    - name: TZ
      value: UTC
config:
  shutdown_delay_ms: 20000
  previous:
    key_file: none
    until: 2027-01-31
secrets:
  cassandra:
    username: kask
    password: hunter2
  encryption:
    keys: |
      value 2027-01: OnlyForTestsValue00000000000000000000000000=
      row first: OnlyForTestsRow0000000000000000000000000000=
  log:
    secret: 0123456789abcdef0123456789abcdef
management:
  enabled: true
autoscaling:
  enabled: true
networkpolicy:
  ingress:
    clients:
      - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: mediawiki } }
monitoring:
  serviceMonitor:
    enabled: true
    labels: { release: prometheus }
  prometheusRule:
    enabled: true
    labels: { release: prometheus }
  alertmanagerConfig:
    enabled: true
  dashboard:
    enabled: true
schema:
  enabled: true
  datacenters: { eqiad: 3, codfw: 3 }
  username: kask_schema
  password: hunter2-too
priorityClassName: high
serviceAccountName: kask
podAnnotations: { example.org/team: sessions }
podLabels: { team: sessions }
podDisruptionBudget: { enabled: true }
