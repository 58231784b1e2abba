main_app:
  cassandra:
    local_dc: codfw
    hosts: [echostore2001-a.example.org, echostore2002-a.example.org, echostore2003-a.example.org]
