# Only the required values.
main_app:
  base_uri: sessions/v1
  cassandra:
    hosts: [cassandra.example.org]
networkpolicy:
  ingress:
    clients:
      - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: mediawiki } }
