# For the blackbox exporter on each client's machine. Run it with the client's own user and TLS files.
# Let only Prometheus reach the exporter, because it requests any URL with the client's identity.
modules:
  kask:
    prober: http
    http:
      tls_config:
        server_name: sessions.example.org # the name that the client uses
        ca_file: /etc/wiki/ca.crt
        cert_file: /etc/wiki/client.crt
        key_file: /etc/wiki/client.key
