# One process that stores its sessions on a volume, for a small wiki.
resources:
  replicas: 1
main_app:
  base_uri: sessions/v1
config:
  storage: embedded
  embedded:
    path: /srv/kask/data
persistence:
  existingClaim: kask-data
networkpolicy:
  ingress:
    clients:
      - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: mediawiki } }
