main_app:
  cassandra:
    local_dc: eqiad
    hosts: [echostore1001-a.example.org, echostore1002-a.example.org, echostore1003-a.example.org]
