# Sample configuration of one node. Replace every FIXME value, and give each node its own name and
# addresses. For a new cluster, `surus init` writes complete files for all nodes, with generated
# passwords.
scope: main
name: node1

restapi:
  listen: 0.0.0.0:8008
  connect_address: FIXME_ADDRESS:8008

raft:
  data_dir: /var/lib/surus/raft
  self_addr: FIXME_ADDRESS:2380
  partner_addrs:                   # the Raft addresses of the other nodes
    - FIXME_PARTNER:2380
  password: FIXME_PASSWORD         # the same on every node; at least 16 characters

bootstrap:                         # applies only when the cluster is created
  dcs:
    postgresql:
      use_pg_rewind: true
  initdb:
    - encoding: UTF8
    - data-checksums
    - auth-local: peer
    - auth-host: scram-sha-256
  pg_hba:
    - host replication replicator all scram-sha-256
    - host all all all scram-sha-256

postgresql:
  listen: 0.0.0.0:5432
  connect_address: FIXME_ADDRESS:5432
  data_dir: /var/lib/postgresql/main
  authentication:
    superuser:
      username: postgres
      password: FIXME_PASSWORD
    replication:
      username: replicator
      password: FIXME_PASSWORD
