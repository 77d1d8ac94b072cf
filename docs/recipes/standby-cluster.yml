# A node of a standby cluster, which replicates from a primary cluster at another site. See ../standby-cluster.md.
#
# The files of this site's nodes differ only in their names and addresses. Use the primary cluster's roles and passwords.
scope: site-b
name: b1

restapi:
  listen: 10.2.0.1:8008
  connect_address: 10.2.0.1:8008

raft:
  self_addr: 10.2.0.1:2222
  partner_addrs: [10.2.0.2:2222, 10.2.0.3:2222]
  password: another long random word
  data_dir: /var/lib/surus

bootstrap:
  dcs:
    standby_cluster:
      # An address that always routes to the primary, or a comma-separated list of the other site's nodes.
      host: 10.1.0.1
      port: 5432
      # This slot retains WAL while this site is disconnected. Also list it under `slots` at the other site.
      primary_slot_name: site_b

postgresql:
  listen: 10.2.0.1:5432
  connect_address: 10.2.0.1:5432
  data_dir: /var/lib/postgresql/data
  use_pg_rewind: true
  authentication:
    superuser: {username: postgres, password: change-me}
    replication: {username: replicator, password: change-me}
