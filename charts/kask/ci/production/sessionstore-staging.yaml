# The image of the Go service has this CA file.
resources:
  replicas: 1
main_app:
  log_level: debug
  requests: { cpu: 100m, memory: 100Mi }
  limits: { cpu: 1, memory: 100Mi }
  cassandra:
    local_dc: eqiad
    hosts: [sessionstore-dev1001-a.example.org]
    tls:
      ca: /etc/ssl/certs/example-ca-certificates.crt
