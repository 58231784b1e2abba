# The service in docker-compose.yml. Only for development: every client has all permissions.
service_name: sessions
base_uri: /sessions/v1/
listen_address: 0.0.0.0
listen_port: 8080
management:
  listen_address: 0.0.0.0
  listen_port: 8081
docs_page: true
default_ttl: 86400
cassandra:
  hosts: [cassandra]
  keyspace: sessions
  table: values
  local_dc: eqiad
# docs/run/namespaces.md explains these settings.
namespaces:
  locks: { keys: ['*:lock'] }
  sessions: { keys: ['*:MWSession:*'] }
# There is no load balancer that needs time to notice a shutdown.
shutdown_delay_ms: 0
