# Values of the Go service's chart for echostore in all environments.
helm_scaffold_version: 0.2
chartName: kask
routed_via: production
docker:
  registry: docker-registry.example.org
  pull_policy: IfNotPresent
resources:
  replicas: 4
app:
  port: 8080
service:
  deployment: production
  port: 8082
  nodePort: ~
affinity:
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 1
          preference:
            matchExpressions:
              - { key: dedicated, operator: In, values: [kask] }
tolerations:
  - { key: dedicated, operator: Equal, value: kask, effect: NoSchedule }
main_app:
  image: sessions/kask
  version: v1.0.19
  certs:
    cassandra:
      # The nodes have certificates of another CA.
      ca: |
        -----BEGIN CERTIFICATE-----
        MIIBgDCCASegAwIBAgIUGjoHW4az5orPc0pD5wvuhIySCREwCgYIKoZIzj0EAwIw
        FTETMBEGA1UEAwwKRXhhbXBsZSBDQTAgFw0yNjEyMTgwNDUzMDBaGA8yMTI2MTEy
        NDA0NTMwMFowFTETMBEGA1UEAwwKRXhhbXBsZSBDQTBZMBMGByqGSM49AgEGCCqG
        SM49AwEHA0IABL0TQHJ+aF/O+jhgSQvjL3ErR8PI9Ee90g1k6EwY+UMGUL2BkMgq
        q7hhqwLGgxVwJEjbWra0yK80AI3EoxBpk9+jUzBRMB0GA1UdDgQWBBQtlw5cju7K
        vGr7RJT7w1RelDFTGjAfBgNVHSMEGDAWgBQtlw5cju7KvGr7RJT7w1RelDFTGjAP
        BgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0cAMEQCIH19nZBEoo5xy4QwFFcw
        OfV6yBPdVSzcRHoKc4xTVksAAiBvTKN89veGy6N0eRUD56DPATGR4BzGNCa04iNk
        HPV/1g==
        -----END CERTIFICATE-----
    kask: ~
  base_uri: echoseen/v1
  default_ttl: 31536000
  listen_address: 0.0.0.0
  service_name: echostore
  log_level: info
  openapi_spec: openapi.yaml
  cassandra:
    port: 9042
    keyspace: echostore
    table: values
    authentication:
      username: echostore
      password: 'hunter2: "echostore"'
    tls:
      ca: /etc/cassandra-certs/ca.crt
      enable_host_verification: false
  requests: { cpu: 1, memory: 400Mi }
  limits: { cpu: 1, memory: 400Mi }
  liveness_probe:
    tcpSocket:
      port: 8082
  readiness_probe:
    httpGet:
      path: /healthz
      port: 8082
      scheme: HTTPS
config:
  public: {}
  private: {}
monitoring:
  enabled: true
  # Not a value of the Go service's chart. Many users have never seen a notification, so misses are normal.
  prometheusRule: { ignoreMissesIn: [other] }
mesh:
  enabled: true
  image_version: 1.36.2-1
  public_port: 8082
  local_access_log_min_code: '500'
  upstream_timeout: 60s
  upstream_retry_policy: { num_retries: 0 }
  idle_timeout: 4.5s
  idle_upstream_timeout: 4.5s
  drain_time_s: 15
  drain_strategy: immediate
  prestop_sleep: 7
  ratelimit: { enabled: false }
  tracing: { enabled: true, sampling: 0.1 }
  certs: { cert: snakeoil, key: snakeoil }
  certmanager:
    domains: [discovery.example.org]
    extraFQDNs: [echostore.example.org]
  admin: { bind_tcp: false, port: 1666 }
  telemetry: { enabled: true, port: 9361 }
  resources:
    requests: { cpu: 500m, memory: 150Mi }
    limits: { cpu: 1, memory: 500Mi }
ingress:
  enabled: false
  gatewayHosts: { default: echostore }
networkpolicy:
  egress:
    enabled: true
    # The nodes of both datacenters, and of staging.
    dst_nets:
      - { cidr: 192.0.2.11/32, ports: [{ protocol: tcp, port: 9042 }] }
      - { cidr: 192.0.2.12/32, ports: [{ protocol: tcp, port: 9042 }] }
      - { cidr: 192.0.2.13/32, ports: [{ protocol: tcp, port: 9042 }] }
      - { cidr: 198.51.100.11/32, ports: [{ protocol: tcp, port: 9042 }] }
      - { cidr: 198.51.100.12/32, ports: [{ protocol: tcp, port: 9042 }] }
      - { cidr: 198.51.100.13/32, ports: [{ protocol: tcp, port: 9042 }] }
      - { cidr: 203.0.113.11/32, ports: [{ protocol: tcp, port: 9042 }] }
    dst_ports: []
    extraRules: []
discovery:
  listeners: []
tcp_proxy:
  listeners: []
services_proxy:
  parser: { port: 443, timeout: 10s, upstream: { ips: [192.0.2.80/32] } }
tcp_services_proxy: {}
subcharts:
  cassandra: false
