# Configuration of "Try mutual TLS" in docs/run/ways-to-start.md. scripts/make-certificates writes its files.
base_uri: /sessions/v1/
listen_address: 127.0.0.1
listen_port: 8080
storage: embedded
shutdown_delay_ms: 0
tls:
  # Kask's certificate, followed by the intermediate CA.
  cert: certificates/server/tls.crt
  key: certificates/server/tls.key
  # The CA of the clients' certificates.
  client_ca: certificates/root/tls.crt
  client_auth: required
authentication: required
authorization:
  # By the subject alternative name in the client's certificate.
  clients:
    writer.example: { may: [read, write, delete] }
    reader.example: { may: [read] }
