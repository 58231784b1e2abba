# Kask outside of a container, with the Cassandra node of docker-compose.yml. See CONTRIBUTING.md.
base_uri: /sessions/v1/
listen_address: 127.0.0.1
listen_port: 8080
docs_page: true
cassandra:
  # The node announces its address in the network of the containers. With only one node, Kask keeps using this address instead.
  hosts: [127.0.0.1]
  port: 9042
  keyspace: sessions
  table: values
  local_dc: eqiad
# There is no load balancer that needs time to notice a shutdown.
shutdown_delay_ms: 0
