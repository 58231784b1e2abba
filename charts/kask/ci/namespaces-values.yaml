# The secrets in this file are public. Never deploy them.
# Sessionstore and echostore in one release, each with its path, keyspace and expiry.
main_app:
  base_uri: sessions/v1
  cassandra:
    hosts: [cassandra.example.org]
    keyspace: sessions
config:
  namespaces:
    echostore:
      base_uri: echoseen/v1
      table: echostore.values
      default_ttl: 31536000
      key_file: /etc/kask-encryption/echostore
secrets:
  encryption:
    files:
      echostore: |
        value 2027-01: OnlyForTestsValue00000000000000000000000000=
        row first: OnlyForTestsRow0000000000000000000000000000=
networkpolicy:
  ingress:
    clients:
      - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: mediawiki } }
