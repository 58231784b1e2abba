main_app:
  cassandra:
    local_dc: codfw
    hosts: [sessionstore2001-a.example.org, sessionstore2002-a.example.org, sessionstore2003-a.example.org]
