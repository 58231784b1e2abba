# The image of the Go service has this CA file.
resources:
  replicas: 1
main_app:
  log_level: debug
  cassandra:
    local_dc: eqiad
    hosts: [echostore-dev1001-a.example.org]
    tls:
      ca: /etc/ssl/certs/example-ca-certificates.crt
