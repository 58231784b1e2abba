# TLS in the service, with existing Secrets, for example from cert-manager.
main_app:
  base_uri: sessions/v1
  cassandra:
    hosts: [cassandra.example.org]
secrets:
  tls:
    existingSecret: kask-tls
  cassandra:
    existingSecret: kask-cassandra
    usernameKey: username
  cassandraTls:
    existingSecret: kask-cassandra-tls
    certKey: tls.crt
    keyKey: tls.key
networkpolicy:
  ingress:
    clients:
      - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: mediawiki } }
