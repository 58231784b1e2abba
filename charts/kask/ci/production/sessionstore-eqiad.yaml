main_app:
  cassandra:
    local_dc: eqiad
    hosts: [sessionstore1001-a.example.org, sessionstore1002-a.example.org, sessionstore1003-a.example.org]
