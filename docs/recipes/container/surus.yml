# The settings that all containers share. Environment variables add the names, addresses and secrets.
restapi:
  listen: "*:8008"
  plain: reads  # health checks may use plain HTTP; logins and changes require TLS
  authentication:
    username: admin

raft:
  data_dir: /var/lib/postgresql/surus
  bind_addr: "*:2380"

postgresql:
  listen: "*:5432"
  data_dir: /var/lib/postgresql/main
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
    rewind: {username: rewinder}

# This section applies only when the cluster is created.
bootstrap:
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - data-checksums
    - auth-local: peer
    - auth-host: scram-sha-256
  dcs:
    postgresql:
      use_pg_rewind: true
      # A container's address can change, so the rules allow the container's networks.
      pg_hba:
        - local all all peer
        - host replication replicator samenet scram-sha-256
        - host all all samenet scram-sha-256
